// Nodes and groups: a card for each node, with a chip for each copy that it holds.
import {facts, h, section, sentence, userText} from './dom.js';
import {count, duration, number, size} from './units.js';

const CARDS_MAX = 12; // more nodes get small tiles
const CHIPS_MAX = 48; // of a card
const TILE_CHIPS_MAX = 14;
const ROLES = ['leads', 'follows', 'lags', 'learns', 'leaves', 'down', 'damaged'];
const MARKS = {lags: '▾', learns: '+', leaves: '→', down: '×', damaged: '!', short: '−'};

const isUsual = role => !MARKS[role];
const chipText = (role, text) => `${text}${MARKS[role] ?? ''}`;
const unusualFirst = (items, roleOf) => [...items].sort((a, b) => isUsual(roleOf(a)) - isUsual(roleOf(b)));

function roleText({role, lag}) {
	if (role === 'lags' && lag > 0)
		return `lags by ${count(lag, 'slot')}`;
	return role === 'down' || role === 'damaged' ? `is ${role}` : role;
}

// A set of buttons is one stop for Tab. Arrow keys, Home and End move inside it.
function moveFocus(event) {
	const buttons = [...event.currentTarget.children];
	const at = buttons.indexOf(event.target);
	const row = buttons.filter(button => button.offsetTop === buttons[0].offsetTop).length;
	const to = {
		ArrowLeft: at - 1, ArrowRight: at + 1, ArrowUp: at - row, ArrowDown: at + row,
		Home: 0, End: buttons.length - 1,
	}[event.key];
	if (buttons[to] && !event.altKey) {
		event.preventDefault();
		buttons[to].focus();
	}
}

function chooser(kind, items, ui, draw) {
	const stop = items.find(item => item.id === ui.stops[kind]) ?? items[0];
	return h(`div.${kind}s`, {id: `${kind}s`, role: 'toolbar', 'aria-label': `${kind}s`, onkeydown: moveFocus},
		items.map(item => draw(item, {
			id: `${kind}-${item.id}`,
			tabindex: item === stop ? 0 : -1,
			'aria-pressed': String(ui.chosen[kind] === item.id),
			onfocus: () => ui.set({stops: {...ui.stops, [kind]: item.id}}),
			onclick: () => ui.choose(ui.chosen[kind] === item.id ? {} : {[kind]: item.id}),
		})));
}

// ---- nodes ----

function withCopies(view) {
	const nodes = new Map(view.nodes.map(node => [node.id, {...node, copies: []}]));
	for (const group of view.groups)
		for (const copy of group.copies)
			nodes.get(copy.node)?.copies.push({...copy, group: group.id});
	return [...nodes.values()].map(node => ({...node, ...nodeState(node)}));
}

function nodeState(node) {
	const role = ['damaged', 'lags', 'learns'].find(role => node.copies.some(copy => copy.role === role));
	if (node.state !== 'active')
		return {role: node.up ? 'leaves' : 'down', word: node.state};
	if (node.up && (node.disk_exhausted || node.copies.some(copy => copy.role === 'down')))
		return {role: 'down', word: 'no space'};
	return node.up ? {role: role ?? 'follows', word: role ?? 'up'} : {role: 'down', word: 'down'};
}

function copyChips(copies, isSmall, ui) {
	const most = isSmall ? TILE_CHIPS_MAX : CHIPS_MAX;
	const isChosen = copy => copy.group === ui.chosen.group;
	const weight = copy => 4 * isChosen(copy) + 2 * !isUsual(copy.role) + (copy.role === 'leads');
	const shown = copies.length > most ? [...copies].sort((a, b) => weight(b) - weight(a)).slice(0, most) : copies;
	return h('span.chips', {},
		shown.map(copy => h(`span.chip.${copy.role}.${isChosen(copy) ? 'chosen' : ''}`,
			{title: `Group ${copy.group}: this copy ${roleText(copy)}`},
			chipText(copy.role, isSmall ? '' : copy.group))),
		shown.length < copies.length && h('span.soft', {}, '…'));
}

// A node without an account of its space does not say what it can still take.
function diskText(node) {
	const left = node.disk_writable_bytes === undefined ? `${size(node.disk_free_bytes)} free`
		: `${size(node.disk_writable_bytes)} writable`;
	return `disk ${node.disk_full_percent ?? '?'}\u00a0% full · ${left}`;
}

// Only a node with --blocks tells of its two disks.
function twoDisks(node) {
	return Object.entries(node.disks ?? {}).map(([option, disk]) => [`--${option} disk`,
		`${size(disk.free_bytes)} of ${size(disk.total_bytes)} free` +
		(disk.stall_seconds > 1 ? `, stalls for ${duration(disk.stall_seconds)}` : '')]);
}

function nodeCard(node, isSmall, ui, attributes) {
	const share = `leads ${node.copies.filter(copy => copy.role === 'leads').length} of ${node.copies.length}`;
	const title = `Node ${node.id}${node.host ? ` on ${node.host}` : ''}, ${node.word}, ${share}`;
	return h(`button.node.${node.role}`, {...attributes, title: isSmall && title, 'aria-label': title},
		h('span.line', {}, h('b', {}, isSmall ? node.id : [`Node ${node.id}`, node.host && [' · ', userText(node.host)]]),
			!(isSmall && isUsual(node.role)) && h('span.state', {}, `${MARKS[node.role] ?? '✓'} ${node.word}`)),
		!isSmall && h('span.soft', {}, userText(node.address), node.label && [' · ', userText(node.label)]),
		copyChips(node.copies, isSmall, ui),
		!isSmall && node.note && h('span', {}, sentence(node.note)),
		!isSmall && node.up && h('span.soft.foot', {}, `${share} · ${number(node.load)} calls/s`),
		!isSmall && node.up && h('span.soft', {}, diskText(node)),
		!isSmall && twoDisks(node).map(([name, text]) => h('span.soft', {}, `${name}: ${text}`)),
		node.up && node.disk_full_percent !== undefined && h('meter', {
			max: 100, high: 85, optimum: 0, value: node.disk_full_percent, title: diskText(node),
		}));
}

function nodeDetail(node) {
	const groupsAs = role => node.copies.filter(copy => copy.role === role).map(copy => copy.group).join(', ');
	return [
		h('h3', {}, `Node ${node.id}`, node.note && [': ', sentence(node.note)]),
		facts({
			host: node.host && userText(node.host),
			address: userText(node.address),
			label: node.label ? userText(node.label) : null,
			version: node.up && userText(node.version),
			uptime: node.up && duration(node.uptime_seconds),
			'calls/s': node.up && number(node.load),
			'data (estimate)': size(node.bytes),
			'on disk': node.up && size(node.disk_used_bytes),
			...Object.fromEntries(twoDisks(node)),
			free: node.up && !node.disks && `${size(node.disk_free_bytes)} of ${size(node.disk_total_bytes)}`,
			writable: node.disk_writable_bytes !== undefined && size(node.disk_writable_bytes),
			...Object.fromEntries(ROLES.map(role => [role, groupsAs(role) || null])),
		}),
	];
}

// ---- groups ----

function groupState({leader, copies, move, shards, drains}) {
	const has = role => copies.some(copy => copy.role === role);
	if (!leader)
		return {role: 'down', word: 'without a leader'};
	if (has('down') || has('damaged'))
		return {role: 'short', word: 'short of a copy'};
	if (has('lags'))
		return {role: 'lags', word: 'with a copy that lags'};
	if (move || (drains && shards > 0))
		return {role: 'leaves', word: move ? 'on the move' : 'draining'};
	return {role: 'follows', word: drains ? 'drained' : 'healthy'};
}

function groupButton({id, role, word}, attributes) {
	const title = `Group ${id}: ${word}`;
	return h(`button.chip.${role}`, {...attributes, title, 'aria-label': title}, chipText(role, id));
}

function groupSummary(groups) {
	const kinds = new Map(groups.map(group => [group.word, group.role]));
	return [...kinds].map(([word, role]) =>
		`${groups.filter(group => group.word === word).length} ${word}${isUsual(role) ? '' : ` (${MARKS[role]})`}`)
		.join(' · ');
}

function groupDetail(group) {
	return [
		h('h3', {}, `Group ${group.id}${group.id ? '' : ' (meta)'}: ${group.move || group.note || group.word}`),
		facts({
			...Object.fromEntries(group.copies.map(copy => [`node ${copy.node}`, roleText(copy)])),
			'calls/s': number(group.load),
			'data (estimate)': size(group.bytes),
			shards: group.id > 0 && group.shards,
			pinned: group.pinned && 'by an operator',
		}),
	];
}

// ---- the whole ----

function legend() {
	return h('ul.legend', {'aria-label': 'A chip is a copy of group n'},
		ROLES.map(role => h('li', {}, h(`span.chip.${role}`, {}, chipText(role, 'n')), role)));
}

export function map(view, ui) {
	const nodes = withCopies(view);
	const groups = view.groups.map(group => ({...group, ...groupState(group)}));
	const node = nodes.find(({id}) => id === ui.chosen.node);
	const group = groups[ui.chosen.group];
	const isLarge = nodes.length > CARDS_MAX;
	const order = (items, most) => items.length > most ? unusualFirst(items, item => item.role) : items;

	return section('map', 'Nodes and groups', legend(), h(`div.stack.${isLarge ? 'large' : ''}`, {},
		chooser('node', order(nodes, CARDS_MAX), ui, (each, attributes) => nodeCard(each, isLarge, ui, attributes)),
		h('h3', {}, 'Groups ', h('span.soft', {}, groupSummary(groups))),
		chooser('group', order(groups, CHIPS_MAX), ui, groupButton),
		node || group ? h('div', {id: 'detail'}, node ? nodeDetail(node) : groupDetail(group))
			: h('p.soft', {}, 'Choose a node or a group for details.')));
}
