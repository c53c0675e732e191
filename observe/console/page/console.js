// Fetches the state while somebody looks, and draws it. ../README.md has the answers' shapes.
import {charts} from './charts.js';
import {h, patch} from './dom.js';
import {balancer, gaps, health, slow, volumes} from './lists.js';
import {map} from './map.js';
import {mounts, thisMount} from './mounts.js';
import {shards} from './shards.js';
import {clock} from './units.js';

const POLL_MS = 2000;
const ANSWER_MS = 4000;
const GRACE_MS = 5000; // data is stale once it is so much older than the server's interval

const data = {view: null, takenMs: 0, history: null, failed: false};
const ui = {
	chosen: {}, // {node} or {group}
	stops: {}, // where Tab enters the nodes and the groups
	order: {}, // of the mounts: {column, sign}
	filter: '',
	mount: null, // the instance whose details show
	range: null,
	stepsBack: 0,
	paused: false,
	set(changes) {
		Object.assign(ui, changes);
		queueMicrotask(draw); // drawing itself can cause focus events
	},
	choose(chosen) {
		ui.set({chosen, mount: null});
		attempt(fetchHistory);
	},
};

// ---- drawing ----

function staleText() {
	const since = data.view ? ` This page shows the state of ${clock(data.takenMs)}.` : '';
	if (ui.paused)
		return `Paused.${since}`;
	if (data.failed)
		return `Stale: ${location.host} does not answer.${since}`;
	return data.view && Date.now() - data.takenMs > data.view.interval_ms + GRACE_MS ? `Stale.${since}` : '';
}

function sections(view, isStale) {
	return h('main', {},
		health(view, isStale),
		view.nodes && map(view, ui),
		data.history && charts(data.history, ui),
		view.of === 'mount' ? thisMount(view.mounts) : mounts(view, ui),
		slow(view),
		view.volumes.length > 0 && volumes(view),
		view.shards && shards(view, ui),
		view.balancer && balancer(view),
		gaps(view)).children;
}

function draw() {
	const {view} = data;
	const stale = staleText();
	const focused = document.activeElement;
	const fill = (selector, ...children) => patch(document.querySelector(selector), children.filter(Boolean));

	fill('#stale', stale);
	fill('#pause', ui.paused ? 'Resume' : 'Pause');
	if (!view)
		return;
	document.title = `${stale ? 'stale' : view.health.status} · paxfs ${view.of}`;
	fill('#source', `${view.of} · ${clock(data.takenMs)}`);
	fill('main', ...sections(view, stale !== ''));
	if (focused !== document.activeElement) // it has changed its place
		focused.focus({preventScroll: true});
}

// ---- fetching ----

async function get(path) {
	const answer = await fetch(path, {signal: AbortSignal.timeout(ANSWER_MS)});
	if (!answer.ok)
		throw new Error(`${path}: status ${answer.status}`);
	return answer.json();
}

async function fetchHistory() {
	const {node} = ui.chosen;
	const old = data.history;
	if (old && old.node === node && Date.now() < old.endMs + old.step_seconds * 1000)
		return;
	const history = await get(node ? `history.json?node=${node}` : 'history.json');
	if (node === ui.chosen.node)
		data.history = {...history, node, endMs: Date.now() - history.age_ms};
}

async function fetchAll() {
	const {view, age_ms} = await get('state.json');
	if (ui.paused)
		return;
	Object.assign(data, {view, takenMs: Date.now() - age_ms, failed: false});
	await fetchHistory();
}

async function attempt(fetcher) {
	try {
		await fetcher();
	} catch {
		data.failed = true;
	}
	draw();
}

let timer;
async function poll() {
	clearTimeout(timer);
	if (ui.paused || document.hidden)
		return;
	try {
		await attempt(fetchAll);
	} finally {
		clearTimeout(timer); // another poll may have ended meanwhile
		timer = setTimeout(poll, POLL_MS);
	}
}

function resume(changes) {
	ui.set(changes);
	poll();
}

document.querySelector('#pause').addEventListener('click', () => resume({paused: !ui.paused}));
document.addEventListener('visibilitychange', () => resume({}));
document.addEventListener('keydown', event => event.key === 'Escape' && ui.choose({}));
poll();
