// The table of mounts. A heading sorts it, and a name shows the details of that mount.
import {facts, h, section, userText} from './dom.js';
import {count, duration, number, size} from './units.js';

const collator = new Intl.Collator('en', {numeric: true}); // web2 comes before web10

const nameOf = mount => mount.mount ?? `Session ${mount.session}`;
const modeOf = ({cache, read_only}) => `${read_only ? 'ro' : 'rw'},cache=${cache}`;
const uptimeOf = mount => mount.uptime_seconds + mount.age_seconds;
const rate = bytes => `${size(bytes)}/s`;
const load = field => mount => mount.calls_per_second > 0 ? mount[field] : null;

function stateOf(mount) {
	return mount.silent ? h('b.badge.warning', {}, `silent for ${duration(mount.age_seconds)}`)
		: `up ${duration(uptimeOf(mount))}`;
}

// A column with a `format` has figures, and sorts the largest first. A null value always comes last.
const COLUMNS = {
	name: {title: 'Mount', value: nameOf},
	mode: {title: 'Mode', value: modeOf},
	state: {title: 'State', value: mount => mount.silent ? -mount.age_seconds : uptimeOf(mount), cell: stateOf},
	version: {title: 'Version', value: mount => mount.version},
	caches: {title: 'Caches', value: ({caches}) => caches.inode_bytes + caches.lease_bytes, format: size},
	calls: {title: 'Calls/s', value: load('calls_per_second'), format: number},
	latency: {title: 'Latency', value: load('mean_seconds'), format: duration},
	read: {title: 'Read', value: load('read_bytes_per_second'), format: rate},
	written: {title: 'Written', value: load('written_bytes_per_second'), format: rate},
};

function content({value, format = String, cell}, mount) {
	return cell?.(mount) ?? (value(mount) === null ? '–' : format(value(mount)));
}

// ---- order and filter ----

function compare(a, b, sign) {
	if (a === null || b === null)
		return (a === null) - (b === null);
	return sign * (typeof a === 'string' ? collator.compare(a, b) : a - b);
}

function select(mounts, {order: {column, sign = 1}, filter}) {
	const value = COLUMNS[column]?.value ?? (mount => mount.silent ? 0 : 1);
	const words = filter.toLowerCase().split(/\s+/);
	const matches = mount => {
		const text = [nameOf(mount), modeOf(mount), mount.version, mount.silent ? 'silent' : ''].join(' ').toLowerCase();
		return words.every(word => text.includes(word));
	};
	return mounts.filter(matches).sort((a, b) =>
		compare(value(a), value(b), sign) || collator.compare(nameOf(a), nameOf(b)) || a.instance - b.instance);
}

// ---- details ----

function transactionFacts({open, commits, conflicts, aborts, unknown, mean_commit_seconds, staged_bytes}) {
	return {
		'open transactions': number(open),
		commits: number(commits) + (commits ? ` · ${duration(mean_commit_seconds)} each` : ''),
		conflicts: number(conflicts),
		aborts: number(aborts),
		'unknown outcomes': number(unknown),
		staged: size(staged_bytes),
	};
}

function details({session, confined_to, caches, transactions}) {
	return {
		session,
		...confined_to && {'confined to': userText(confined_to)},
		'cached inodes': `${number(caches.inodes)} · ${size(caches.inode_bytes)}`,
		'leased objects': `${number(caches.lease_objects)} · ${size(caches.lease_bytes)}`,
		'cache hits': number(caches.lease_hits),
		...transactions && transactionFacts(transactions),
	};
}

export function thisMount([mount]) {
	const columns = Object.entries(COLUMNS).slice(1);
	return mount && section('mounts', 'This mount', null, h('b', {}, userText(nameOf(mount))),
		facts({...Object.fromEntries(columns.map(([, column]) => [column.title.toLowerCase(), content(column, mount)])),
			...details(mount)}));
}

// ---- the table ----

const classes = id => `col-${id}${COLUMNS[id].format ? '.figure' : ''}`;

function rearrange(ui, changes) {
	document.querySelector('#mounts .scroller').scrollTop = 0;
	ui.set(changes);
}

function heading(id, ui) {
	const {title, format} = COLUMNS[id];
	const sign = ui.order.column === id ? ui.order.sign : 0;
	const order = {column: id, sign: -sign || (format ? -1 : 1)};
	return h(`th.${classes(id)}`, {scope: 'col', 'aria-sort': sign !== 0 && (sign > 0 ? 'ascending' : 'descending')},
		h('button', {id: `sort-${id}`, onclick: () => rearrange(ui, {order})}, title));
}

// Tab stops only at the first name. These keys reach the others.
function moveFocus(event) {
	const names = [...event.currentTarget.querySelectorAll('button')];
	const at = names.indexOf(event.target);
	const to = {ArrowUp: at - 1, ArrowDown: at + 1, Home: 0, End: names.length - 1};
	if (event.key in to && !event.altKey) {
		event.preventDefault();
		names[to[event.key]]?.focus();
	}
}

function mountRows(mount, isFirst, ui) {
	const ids = Object.keys(COLUMNS);
	const isOpen = ui.mount === mount.instance;
	const name = h('button', {
		tabindex: isFirst ? 0 : -1, 'aria-expanded': String(isOpen),
		onclick: () => ui.set({mount: isOpen ? null : mount.instance}),
	}, userText(nameOf(mount)));
	return [
		h('tr', {id: `mount-${mount.instance}`}, h('th.col-name', {scope: 'row'}, name),
			ids.slice(1).map(id => h(`td.${classes(id)}`, {}, content(COLUMNS[id], mount)))),
		isOpen && h('tr', {id: 'mount-detail'}, h('td', {colspan: ids.length}, facts(details(mount)))),
	];
}

export function mounts({mounts: all, mount_count}, ui) {
	if (all.length === 0)
		return section('mounts', 'Mounts', null, h('p.soft', {}, 'No mount reports to the nodes.'));
	const shown = select(all, ui);
	const silent = shown.filter(mount => mount.silent).length;
	const tools = h('div.line', {},
		h('span.aside', {id: 'mounts-count'}, shown.length < mount_count && `${shown.length} of `,
			count(mount_count, 'mount'), silent > 0 && ` · ${silent} silent`),
		h('input', {
			id: 'mounts-filter', type: 'search', placeholder: 'Filter', 'aria-label': 'Filter the mounts',
			value: ui.filter, oninput: event => rearrange(ui, {filter: event.target.value}),
		}));
	return section('mounts', 'Mounts', tools,
		h('div.scroller', {}, h('table', {'aria-labelledby': 'mounts-title'},
			h('thead', {}, h('tr', {}, Object.keys(COLUMNS).map(id => heading(id, ui)))),
			h('tbody', {onkeydown: moveFocus}, shown.map((mount, i) => mountRows(mount, i === 0, ui))))),
		shown.length === 0 && h('p.soft', {}, 'No mount matches the filter.'),
		mount_count > all.length && h('p.soft', {}, `This page leaves out ${count(mount_count - all.length, 'mount')}.`));
}
