// Throughput, load and latency of the last hour. The pointer or the arrow keys pick a moment in all charts.
import {h, section} from './dom.js';
import {clock, duration, number, size} from './units.js';

const RANGES = {'10 min': 600, '1 hour': 3600};
const TITLES = {read: 'Read latency', write: 'Write latency', sync: 'Disk sync', call: 'Latency'};

// A scale gives each value its height, from 0 to 1. Its ticks are evenly spaced, the highest first.
function linearScale(values, unit, format, suffix = '') {
	const most = Math.max(unit, ...values) / unit;
	const power = 10 ** Math.floor(Math.log10(most));
	const top = [1, 2, 4, 6, 10].find(factor => factor * power >= most) * power * unit;
	return {height: value => value / top, format, ticks: [top, top / 2, 0].map(tick => format(tick) + suffix)};
}

const sizeUnit = values => 1024 ** Math.floor(Math.log2(Math.max(1024, ...values)) / 10);

export const rateScale = values => linearScale(values, 1, number, '/s');
export const sizeScale = values => linearScale(values, sizeUnit(values), size);
const throughputScale = values => linearScale(values, sizeUnit(values), bytes => `${size(bytes)}/s`);

// Logarithmic, or one stall would flatten the whole hour.
function timeScale(values) {
	const power = seconds => Math.log10(Math.max(seconds, 1e-6));
	const powers = values.length ? values.map(power) : [-3];
	const low = Math.floor(Math.min(...powers));
	const bands = Math.max(2, Math.ceil(Math.max(...powers)) - low);
	return {
		height: value => (power(value) - low) / bands, format: duration,
		ticks: Array.from({length: bands + 1}, (_, i) => duration(Number(`1e${low + bands - i}`))),
	};
}

// Draws `paths`, which are `width` wide and 100 high, on a grid. `below` labels the horizontal axis.
export function plot({ticks, width, paths, below}, attributes) {
	const grid = ticks.map((_, i) => `M0 ${100 * i / (ticks.length - 1)}H${width}`).join('');
	return h('div.axes', {},
		h('p.axis.ticks', {}, ticks.map(tick => h('span', {}, tick))),
		h('div.plot', attributes,
			h('svg', {viewBox: `0 0 ${width} 100`, preserveAspectRatio: 'none'}, h('path.grid', {d: grid}), paths)),
		h('p.axis.line', {}, below.map(label => h('span', {}, label))));
}

// A null leaves a gap. Each stretch begins with a dot, so that a single value shows.
function path(values, height) {
	return values.map((value, i) => {
		const point = `${i} ${(100 - 100 * height(value)).toFixed(1)}`;
		if (value === null)
			return '';
		return i > 0 && values[i - 1] !== null ? `L${point}` : `M${point}h0`;
	}).join('');
}

function cursorEvents({steps, at}, ui) {
	const pick = step => ui.set({stepsBack: steps - 1 - Math.max(0, Math.min(steps - 1, step))});
	const point = event => {
		const box = event.currentTarget.getBoundingClientRect();
		pick(Math.round((event.clientX - box.left) / box.width * (steps - 1)));
	};
	return {
		onpointerdown: point,
		onpointermove: point,
		onpointerleave: event => event.pointerType === 'mouse' && pick(steps),
		onblur: () => pick(steps),
		onkeydown: event => {
			const to = {ArrowLeft: at - 1, ArrowRight: at + 1, PageDown: at - 30, PageUp: at + 30, Home: 0, End: steps};
			if (event.key in to && !event.altKey) {
				event.preventDefault();
				pick(to[event.key]);
			}
		},
	};
}

function chart({id, title, lines, scale}, frame, ui) {
	const {steps, at, time} = frame;
	const {height, format, ticks} = scale(lines.flatMap(line => line.values).filter(v => v !== null));
	const isPicked = at < steps - 1;
	const paths = [lines.map((line, i) => h(`path.line${i}`, {d: path(line.values, height)})),
		isPicked && h('path.cursor', {d: `M${at} 0V100`})];
	const below = [time(0), isPicked ? h('b', {}, time(at)) : time((steps - 1) / 2), time(steps - 1)];
	const reading = ({values}) => values[at] === null ? '–' : format(values[at]);
	return h('figure', {},
		h('figcaption', {}, h('h3', {}, title), h('ul.legend', {}, lines.map((line, i) =>
			h('li', {}, h(`i.line${i}`, {}), line.name, h('b', {}, reading(line)))))),
		plot({ticks, width: steps - 1, paths, below}, {
			id: `chart-${id}`, tabindex: 0, role: 'slider', 'aria-label': title,
			'aria-valuemin': 0, 'aria-valuemax': steps - 1, 'aria-valuenow': at,
			'aria-valuetext': `${time(at)}: ${lines.map(line => `${line.name} ${reading(line)}`).join(', ')}`,
			...cursorEvents(frame, ui),
		}));
}

function describe({series, bytes, step_seconds}, steps) {
	const line = (name, values, divisor) => ({
		name,
		values: [...Array(steps).fill(null), ...values].slice(-steps).map(v => v === null ? null : v / divisor),
	});
	const kinds = Object.keys(series);
	return [{
		id: 'throughput', title: 'Throughput', scale: throughputScale,
		lines: Object.entries(bytes).map(([way, values]) => line(way, values, step_seconds)),
	}, {
		id: 'load', title: 'Load', scale: rateScale,
		lines: kinds.filter(kind => kind !== 'sync').map(kind => line(`${kind}s`, series[kind].count, step_seconds)),
	}, ...kinds.map(kind => ({
		id: kind, title: TITLES[kind], scale: timeScale,
		lines: [line('mean', series[kind].mean_us, 1e6), line('99%', series[kind].p99_us, 1e6)],
	}))];
}

export function charts(history, ui) {
	const known = Object.values(history.series)[0].count.length * history.step_seconds;
	const range = ui.range ?? Object.values(RANGES).find(seconds => seconds >= known);
	const steps = range / history.step_seconds;
	const frame = {
		steps,
		at: Math.max(0, steps - 1 - ui.stepsBack),
		time: step => clock(history.endMs - (steps - 1 - step) * history.step_seconds * 1000),
	};
	const buttons = Object.entries(RANGES).map(([name, seconds]) => h('button',
		{id: `range-${seconds}`, 'aria-pressed': String(seconds === range), onclick: () => ui.set({range: seconds})},
		name));
	return section('history', `Load and latency${history.node ? ` of node ${history.node}` : ''}`,
		h('div.switch', {}, buttons),
		h('div.charts', {}, describe(history, steps).map(each => chart(each, frame, ui))));
}
