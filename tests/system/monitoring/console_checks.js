// What console.sh runs inside the page. Each check returns the elements that fail it.
({
	overflow() {
		const sticksOut = e => e.getBoundingClientRect().right > document.documentElement.clientWidth;
		const spills = e => e.clientWidth > 0 && e.scrollWidth > e.clientWidth + 1 && !e.matches('.stack');
		const folded = document.querySelectorAll('details:not([open])'); // their layout may be out of date
		folded.forEach(e => e.toggleAttribute('open'));
		const failing = [...document.querySelectorAll('html, body *')].filter(e => sticksOut(e) || spills(e));
		folded.forEach(e => e.toggleAttribute('open'));
		return failing;
	},

	// Text needs a contrast of 4.5 (WCAG 2, level AA), on a ground that fits the scheme.
	contrast() {
		const linear = c => c <= 0.04045 ? c / 12.92 : ((c + 0.055) / 1.055) ** 2.4;
		const light = colour => {
			const [r, g, b] = colour.match(/\d+/g).map(c => linear(c / 255));
			return 0.2126 * r + 0.7152 * g + 0.0722 * b + 0.05;
		};
		const ground = e => {
			const colour = getComputedStyle(e).backgroundColor;
			return colour.startsWith('rgba') ? ground(e.parentElement) : light(colour);
		};
		if (matchMedia('(prefers-color-scheme: dark)').matches !== (ground(document.body) < 0.5))
			return [document.body];
		return [...document.querySelectorAll('body *')].filter(e => {
			const ratio = light(getComputedStyle(e).color) / ground(e);
			return e.textContent && Math.max(ratio, 1 / ratio) < 4.5;
		});
	},

	// Each grid line has a value of its own beside it.
	axes() {
		return [...document.querySelectorAll('figure')].filter(figure => {
			const {top, height} = figure.querySelector('svg').getBoundingClientRect();
			const ticks = [...figure.querySelectorAll('.ticks span')];
			const lines = figure.querySelector('.grid').getAttribute('d').match(/[\d.]+(?=H)/g);
			return new Set(ticks.map(e => e.textContent)).size !== lines.length || ticks.some((e, i) =>
				!/^\d/.test(e.textContent) || Math.abs(e.getBoundingClientRect().top - top - height * lines[i] / 100) > 2);
		});
	},

	// From now on the page gets the store's real answers with 100 nodes and 128 groups made up.
	enlarge() {
		const fetch = window.fetch;
		const troubles = {17: 'lags', 42: 'down', 100: 'learns'};
		const copy = (node, i) => ({node, role: troubles[node] ?? (i ? 'follows' : 'leads'), lag: 4000});
		window.fetch = async (...request) => {
			const answer = await (await fetch(...request)).json();
			const {view} = answer;
			if (view) {
				view.nodes = Array.from({length: 100}, (_, i) => ({...view.nodes[0], id: i + 1, up: i !== 41}));
				view.groups = Array.from({length: 128}, (_, id) =>
					({...view.groups[0], id, copies: [0, 33, 67].map(step => (id + step) % 100 + 1).map(copy)}));
			}
			return Response.json(answer);
		};
		return [];
	},

	// The same with 200 mounts. Every 50th is silent.
	addMounts() {
		const fetch = window.fetch;
		const mount = n => ({
			instance: n, session: n, mount: `web${n}:/srv${n === 3 ? '/long'.repeat(30) : ''}`,
			silent: n % 50 === 0, age_seconds: n % 50 ? 1 : 17 * n, uptime_seconds: n ** 3, version: n % 7 ? '0.8.0' : '0.7.0',
			caches: {inodes: n, inode_bytes: n ** 3, lease_objects: n, lease_bytes: n, lease_hits: n},
			cache: ['strict', 'close', 'fsync'][n % 3], read_only: n % 4 === 0,
			calls_per_second: n % 50 * n, mean_seconds: 1 / n ** 2,
			read_bytes_per_second: 1e9 / n, written_bytes_per_second: n ** 4,
		});
		window.fetch = async (...request) => {
			const answer = await (await fetch(...request)).json();
			const {view} = answer;
			if (view) {
				view.mount_count = 200;
				view.mounts = Array.from({length: 200}, (_, i) => mount(i * 77 % 200 + 1));
			}
			return Response.json(answer);
		};
		return [];
	},

	addDisks() {
		const fetch = window.fetch;
		const disk = (total_bytes, stall_seconds) => ({total_bytes, free_bytes: total_bytes / 2, stall_seconds});
		window.fetch = async (...request) => {
			const answer = await (await fetch(...request)).json();
			if (answer.view)
				answer.view.nodes[0].disks = {data: disk(2 ** 37, 0), blocks: disk(2 ** 43, 9)};
			return Response.json(answer);
		};
		return [];
	},
})
