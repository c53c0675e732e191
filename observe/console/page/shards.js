// Shards: a strip of all places, and the shards that move, are hot, or carry the most.
import {h, section, sentence} from './dom.js';
import {row, rows} from './lists.js';
import {count, number, size} from './units.js';

const PLACES = 0x8000;
const ROWS_MAX = 50;

const hex = place => place.toString(16).padStart(4, '0');
const figures = ({bytes, load}) => bytes === null ? '' : `${size(bytes)} · ${number(load)} calls/s`;
const kindOf = shard => shard.move ? 'leaves' : shard.hot_place ? 'warning' : '';

// A bar is as wide as its shard, and its area is the shard's share of `field`.
function strip(shards, field, title, ui) {
	const density = shard => (shard[field] ?? 0) / (shard.to - shard.from);
	const most = Math.max(...shards.map(density)) || 1;
	const bar = shard => h(`path.bar.${kindOf(shard)}.${shard.group === ui.chosen.group ? 'own' : ''}`,
		{d: `M${shard.from} 100V${96 - 96 * Math.sqrt(density(shard) / most)}H${shard.to}V100Z`},
		h('title', {}, `Shard ${shard.shard} in group ${shard.group}. ${figures(shard)}`));
	return h('figure', {}, h('figcaption', {}, h('h3.soft', {}, title)),
		h('svg', {viewBox: `0 0 ${PLACES} 100`, preserveAspectRatio: 'none', role: 'img', 'aria-label': title},
			shards.map(bar)),
		h('p.line.axis', {}, [0, PLACES / 2, PLACES - 1].map(place => h('span', {}, hex(place)))));
}

function shardRow(shard) {
	const {move, bytes, note} = shard;
	return row([h('b', {}, `${shard.shard}–${hex(shard.to - 1)}`), ` in group ${shard.group}`], figures(shard), [
		note && h(`p.note.${kindOf(shard)}`, {}, sentence(note)),
		move?.stage === 'copying' && h('progress',
			{value: move.copied_bytes, max: Math.max(bytes, move.copied_bytes, 1), 'aria-label': 'copied'})]);
}

export function shards(view, ui) {
	const {group} = ui.chosen;
	const moving = view.shards.filter(shard => shard.move).length;
	const listed = view.shards.filter(shard => !group || shard.group === group || shard.move?.target === group)
		.sort((a, b) => !a.move - !b.move || !a.note - !b.note || b.load - a.load || b.bytes - a.bytes);
	return section('shards', group ? `Shards of group ${group}` : 'Shards',
		h('span.soft', {}, `${count(view.shard_count, 'shard')} · ${moving} moving`),
		view.shards.length < view.shard_count ? h('p.soft', {}, sentence('Only `paxfs shards` lists them all.'))
			: h('div.charts', {}, strip(view.shards, 'load', 'Load by place', ui),
				strip(view.shards, 'bytes', 'Data by place', ui)),
		listed.length ? rows('shards', listed.slice(0, ROWS_MAX).map(shardRow), listed.length)
			: h('p.soft', {}, 'This group has no shards.'));
}
