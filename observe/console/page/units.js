// Figures as people read them.

const whole = new Intl.NumberFormat('en', {maximumFractionDigits: 0});
const fine = new Intl.NumberFormat('en', {maximumFractionDigits: 1});

export const number = value => (value < 10 ? fine : whole).format(value);
export const count = (value, noun) => `${number(value)} ${noun}${value === 1 ? '' : 's'}`;
export const sum = values => values.reduce((a, b) => a + b, 0);
export const clock = ms => new Date(ms).toLocaleTimeString('en-GB');

export function size(bytes) {
	const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB', 'EiB'];
	const power = Math.floor(Math.log2(Math.max(bytes, 1)) / 10);
	return `${number(bytes / 1024 ** power)}\u00a0${units[power]}`;
}

export function duration(seconds) {
	const units = [[86400, 'd'], [3600, 'h'], [60, 'min'], [1, 's'], [1e-3, 'ms']];
	const [length, unit] = units.find(([least]) => seconds >= least) ?? [1e-6, 'µs'];
	return `${number(seconds / length)}\u00a0${unit}`;
}

export const ago = seconds => seconds < 1 ? 'now' : `${duration(Math.round(seconds))} ago`;
