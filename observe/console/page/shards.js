// Shards: a strip of all places, and the shards that move, are hot, or carry the most.
import {plot, rateScale, sizeScale} from './charts.js';
import {h, section, sentence} from './dom.js';
import {row, rows} from './lists.js';
import {count, number, size} from './units.js';

const PLACES = 0x8000;
const ROWS_MAX = 50;

const hex = place => place.toString(16).padStart(4, '0');
const figures = ({bytes, load}) => bytes === null ? '' : `${size(bytes)} · ${number(load)} calls/s`;
const kindOf = shard => shard.move ? 'leaves' : shard.hot_place ? 'warning' : '';

// A bar is as wide as its shard, and as high as the shard's `field`.
function strip(shards, field, title, ui) {
	const {height, ticks} = (field === 'bytes' ? sizeScale : rateScale)(shards.map(shard => shard[field] ?? 0));
	const bar = shard => h(`path.bar.${kindOf(shard)}.${shard.group === ui.chosen.group ? 'own' : ''}`,
		{d: `M${shard.from} 100V${Math.min(97, 100 - 100 * height(shard[field] ?? 0))}H${shard.to}V100Z`},
		h('title', {}, `Shard ${shard.shard} in group ${shard.group}. ${figures(shard)}`));
	return h('figure', {}, h('figcaption', {}, h('h3.soft', {}, title)),
		plot({ticks, width: PLACES, paths: shards.map(bar), below: [0, PLACES / 2, PLACES - 1].map(hex)},
			{role: 'img', 'aria-label': title}));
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
			: h('div.charts', {}, strip(view.shards, 'load', 'Load by shard', ui),
				strip(view.shards, 'bytes', 'Data by shard', ui)),
		listed.length ? rows('shards', listed.slice(0, ROWS_MAX).map(shardRow), listed.length)
			: h('p.soft', {}, 'This group has no shards.'));
}
