// binding_cases.mjs DIR SAME_ON_ANOTHER_MOUNT: the cases of the file that $PAXFS_MJS names.
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { basename } from 'node:path';
import process from 'node:process';
import { beforeEach, test } from 'node:test';

const { run } = await import(process.env.PAXFS_MJS);
const [here, there] = process.argv.slice(2);
const value = (dir) => Number(readFileSync(`${dir}/n`));

function count(view) {
	writeFileSync(`${view}/n`, `${value(view) + 1}`);
	return value(view);
}

beforeEach(() => writeFileSync(`${here}/n`, '0'));

test('many at once, on two mounts', async () => {
	const numbers = Array.from({ length: 20 }, (_, i) => i + 1);

	assert.deepEqual(await Promise.all(numbers.map((n) => run(n % 2 ? here : there, count, { reserve: true }))), numbers);
});

test('an exception changes nothing', async () => {
	await assert.rejects(run(here, (view) => count(view).no.such), TypeError);
	assert.equal(value(there), 0);
});

test('a conflict names its paths', async () => {
	const overtaken = (view) => [view, there].forEach((dir) => writeFileSync(`${dir}/a b\n`, ''));

	await assert.rejects(run(here, overtaken, { retries: 0 }), { name: 'Conflict', paths: [`${basename(here)}/a b\n`] });
});

test('an exception after a conflict is retried', async () => {
	const overtaken = async (view) => {
		if (count(view) > 1) return count(view);
		writeFileSync(`${there}/n`, '10');
		throw new Error('overtaken');
	};

	assert.equal(await run(here, overtaken), 12);
});

test('read-only', async () => {
	assert.equal(await run(here, (view) => count(there) && value(view), { readOnly: true, retries: 0 }), 0);
	await assert.rejects(run(here, count, { readOnly: true }), { code: 'EROFS' });
});

test('refusals', async () => {
	await assert.rejects(run('/', count), /not in a whole/);
	await assert.rejects(run(here, () => run(here, count)), /do not nest/);
});
