// Runs a function as a transaction on a paxfs mount. Needs only Node.js 26; see libpaxfs(3).
//
//     await run('/mnt/paxfs', async (view) => {
//         await writeFile(`${view}/n`, `${Number(await readFile(`${view}/n`)) + 1}`);
//     });
import { AsyncLocalStorage } from 'node:async_hooks';
import { Buffer } from 'node:buffer';
import { writeSync } from 'node:fs';
import { open, realpath, stat } from 'node:fs/promises';
import { basename, dirname, join, relative } from 'node:path';
import process from 'node:process';
import { setTimeout as pause } from 'node:timers/promises';

const CONTROL_INODE = 2n ** 48n + 1n;
const [USAGE, SESSION, OUTCOME, CONFLICT] = ['9', '84', '88', '89'];

/** The transaction has failed. Unless this is an UnknownOutcome, nothing has changed. */
export class PaxfsError extends Error {
	name = this.constructor.name;
	isWorthARetry = false;
}

/** Others have changed `paths`, which begin at the mount point. */
export class Conflict extends PaxfsError {
	paths = [];
}

/** The commit has made all changes or none: check the files. */
export class UnknownOutcome extends PaxfsError {}

function errorOf([, code, text], records) {
	const causes = records.filter(([kind]) => kind === 'cause');

	if (code === OUTCOME) return new UnknownOutcome(text);
	if (code === USAGE) return new PaxfsError(`${text}: run \`paxfs mount --upgrade\``);
	if (code !== CONFLICT) return Object.assign(new PaxfsError(text), { isWorthARetry: code === SESSION });
	return Object.assign(new Conflict([text, ...causes.map((r) => r[2])].join('; ')), {
		paths: records.filter(([kind]) => kind === 'conflict').map((r) => r[2]),
		isWorthARetry: causes.every(([, word]) => word !== 'expired'),
	});
}

// Speaks paxfs-control(7). Each record becomes its first two fields, and the rest.
async function exchange(channel, request) {
	// No other data shares its pages, so a fork cannot move them during a read.
	const buffer = Buffer.allocUnsafeSlow(3 << 16).subarray(1 << 16, 2 << 16);
	const records = [];

	writeSync(channel.fd, `${request}\0`); // it never waits, and all threads may be waiting for this view
	while (records.at(-1)?.[0] !== 'end') {
		try {
			const { bytesRead } = await channel.read(buffer);

			if (bytesRead === 0) throw new Error('it has ended');
			for (const record of buffer.toString('utf8', 0, bytesRead - 1).split('\0'))
				records.push(/^([^ ]*) ?([^ ]*) ?(.*)$/s.exec(record).slice(1));
		} catch (error) {
			if (error.code !== 'EINTR') throw error;
		}
	}
	return records;
}

async function ask(channel, request) {
	const records = await exchange(channel, request).catch((cause) => {
		const Failure = request.startsWith('commit ') ? UnknownOutcome : PaxfsError;

		throw new Failure(`the mount does not answer: ${cause.message}`, { cause });
	});
	const end = records.pop();

	if (end[1] !== '0') throw errorOf(end, records);
	return records;
}

const inspect = (path) => stat(path, { bigint: true });

// Returns the control directory of the mount that has `directory`.
async function findControl(directory, name) {
	const { dev } = await inspect(directory);
	let top = directory;

	while (top !== '/' && (await inspect(dirname(top))).dev === dev) top = dirname(top);
	const file = await inspect(join(top, name, 'control')).catch(() => null);

	if (file?.ino !== CONTROL_INODE || relative(top, directory).split('/')[0] === name)
		throw new PaxfsError(`${directory} is not in a whole paxfs mount with the control directory ${name}, ` +
			'or is in a transaction or a snapshot');
	return join(top, name);
}

async function attempt(channel, id, view, inode, fn) {
	let result;

	try {
		// A symlink would lead out of the view.
		if ((await realpath(view)) !== view || (await inspect(view)).ino !== inode)
			throw new PaxfsError("the transaction's directory was moved, or is a bind mount");
		result = await fn(view);
	} catch (error) {
		await ask(channel, `validate ${id}`); // a conflict may be the reason
		throw error;
	}
	await ask(channel, `commit ${id}`);
	return result;
}

async function runNow(named, fn, { retries = 10, reserve, readOnly, touch, controlDir = '.paxfs' }) {
	if (!(retries >= 0) || (readOnly && (reserve || touch)))
		throw new RangeError('retries is negative, or readOnly comes with reserve or touch');
	const verb = readOnly ? 'read-only' : reserve ? 'reserve' : 'begin';
	const [{ ino }, directory] = [await inspect(named), await realpath(named)];
	const control = await findControl(directory, controlDir);
	await using channel = await open(join(control, 'control'), 'r+'); // closing it aborts its view

	await ask(channel, 'version 2');
	for (let tries = 1; ; tries++) {
		const began = performance.now();
		let id = '';

		try {
			[[, id]] = await ask(channel, `${verb} held ${basename(process.argv[1] ?? 'node')}`);
			if (touch) await ask(channel, `touch ${id}`);
			const view = join(control, 'txn', id, 'root', relative(dirname(control), directory));

			return await attempt(channel, id, view, ino, fn);
		} catch (error) {
			if (!error?.isWorthARetry || tries > retries) throw error;
		}
		await ask(channel, `abort ${id}`).catch(() => {}); // the commit may have ended the view
		if (tries > 1) // reservations have not helped
			await pause(Math.random() * Math.min(10_000, (performance.now() - began) * 2 ** Math.min(tries, 6)));
	}
}

const running = new AsyncLocalStorage();
let last = Promise.resolve();

/**
 * Calls `fn` with the counterpart of `directory` in a view, commits, and resolves to its result.
 *
 * Only paths below that argument belong to the transaction. `fn` must close the files that it writes.
 * If it throws, nothing changes. After a conflict, it runs again, up to `retries` times. `reserve`,
 * `readOnly` and `touch` are the options of `paxfs txn`; `controlDir` is the mount's `control_dir`.
 *
 * Transactions that may write run one at a time. Otherwise those that wait for a reservation could
 * take up all threads, and stop its holder.
 */
export async function run(directory, fn, options = {}) {
	if (options.readOnly) return runNow(directory, fn, options);
	if (running.getStore()?.isOpen) throw new PaxfsError('transactions do not nest');
	const turn = { isOpen: true };
	const result = last.then(() => running.run(turn, runNow, directory, fn, options));

	last = result.catch(() => {}).finally(() => (turn.isOpen = false));
	return result;
}
