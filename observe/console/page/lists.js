// The sections that are text: the state, volumes, slow calls and the balancer.
import {facts, h, section, sentence, userText} from './dom.js';
import {ago, count, duration, number, size, sum} from './units.js';

const ROWS_MAX = 5; // the others fold away
const LEVELS = {ok: '✓ Healthy', warning: '! Warning', critical: '× Critical', unknown: '? Unknown'};

export function rows(id, items, total = items.length) {
	return [
		items.length > 0 && h('ul.rows', {}, items.slice(0, ROWS_MAX)),
		items.length > ROWS_MAX && h('details', {id: `${id}-rest`},
			h('summary', {}, `${total - ROWS_MAX} more`),
			h('ul.rows', {}, items.slice(ROWS_MAX)),
			total > items.length && h('p.soft', {}, `This page leaves out the last ${total - items.length}.`)),
	];
}

export function row(text, aside, below) {
	return h('li', {}, h('p.line', {}, h('span', {}, text), h('span.aside', {}, aside)), below);
}

// ---- the state ----

function lastScrub({running, unchecked, age_seconds}) {
	if (running > 0)
		return 'running';
	if (age_seconds === null)
		return 'none yet';
	return ago(age_seconds) + (unchecked ? ` · ${unchecked} group${unchecked > 1 ? 's' : ''} not yet` : '');
}

function lastBackup(isKnown, seconds) {
	if (!isKnown)
		return 'unknown';
	return seconds === null ? 'none yet' : ago(seconds);
}

function snapshotFacts({ready, broken, bytes, age_seconds}) {
	return {
		snapshots: ready + broken ? `${ready}${broken ? ` + ${broken} broken` : ''} · ${size(bytes)}` : 'none',
		'newest snapshot': ready > 0 && ago(age_seconds),
	};
}

function siteFacts({state, standbys}) {
	const lag = Math.max(...standbys.map(standby => standby.lag_seconds), 1);
	return {
		site: (state !== 'source' || standbys.length > 0) && state,
		'mirror lag': standbys.length > 0 &&
			(standbys.every(standby => standby.has_step) ? '' : 'first copy · ') + duration(lag),
	};
}

function totals({nodes, groups, mount_count, free_bytes, total_bytes, scrub, snapshots, site, backup_known, health}) {
	return facts({
		'nodes up': `${nodes.filter(node => node.up).length} of ${nodes.length}`,
		'groups led': `${groups.filter(group => group.leader).length} of ${groups.length}`,
		mounts: mount_count,
		'free space': total_bytes > 0 && `${size(free_bytes)} of ${size(total_bytes)}`,
		'data (estimate)': size(sum(groups.map(group => group.bytes))),
		'on disks': size(sum(nodes.map(node => node.disk_used_bytes))),
		'last backup': lastBackup(backup_known, health.backup_age_seconds),
		...scrub && {'last scrub': lastScrub(scrub)},
		...snapshots && snapshotFacts(snapshots),
		...site && siteFacts(site),
	});
}

export function health(view, isStale) {
	const {status, summary, findings = [], notes = []} = view.health;
	return h(`section.${isStale ? 'unknown' : status}`, {id: 'health', 'aria-label': 'State'},
		h('div.verdict', {},
			h('b.badge', {role: 'status'}, isStale ? 'Last known' : LEVELS[status]),
			h('p', {id: 'summary'}, sentence(summary), '.')),
		(findings.length > 0 || notes.length > 1) && h('details', {},
			h('summary', {}, 'All findings'),
			h('ul.rows', {}, findings.map(({text, level, manual}) =>
				row(sentence(text), level, h('p.soft', {}, `See ${manual}`))),
			notes.map(text => row(sentence(text), 'note')))),
		view.nodes && totals(view));
}

// ---- volumes ----

function volumeRow({id, path, near, percent, used_bytes, quota_bytes, used_inodes, quota_inodes}) {
	const use = (format, used, quota) => format(used) + (quota ? ` of ${format(quota)}` : '');
	const share = percent < 100 ? `${percent} %` : 'full';
	return row([h('b', {}, `Volume ${id}`), path && [' ', userText(path)]],
		near ? h('b.badge.warning', {}, share) : quota_bytes || quota_inodes ? share : 'no quota',
		h('p.soft', {}, `data ${use(size, used_bytes, quota_bytes)} · inodes ${use(number, used_inodes, quota_inodes)}`));
}

export function volumes(view) {
	return section('volumes', 'Volumes', h('span.soft', {}, `${view.near_count} of ${view.volume_count} near a quota`),
		rows('volumes', view.volumes.map(volumeRow), view.volume_count));
}

// ---- slow calls ----

function slowCall(call) {
	return row([h('b', {}, userText(call.call)), ' ', call.path && userText(call.path),
		call.mount && h('span.soft', {}, ' on ', userText(call.mount))],
		call.running ? h('b.badge.warning', {}, `running ${duration(call.seconds)}`) : duration(call.seconds),
		h('p.soft', {}, h('span.cause', {}, userText(call.text)),
			call.holder_mount && [' (', userText(call.holder_mount), ')'],
			!call.running && ` · ${ago(call.age_seconds)}`, ' · id\u00a0', userText(call.id)));
}

export function slow(view) {
	return section('slow', 'Slow calls', h('span.soft', {}, `${view.running_count} running`),
		view.slow.length ? rows('slow', view.slow.map(slowCall), view.slow_count)
			: h('p.soft', {}, 'No slow calls.'));
}

// ---- the balancer ----

function plannedStep({what, bytes, why}) {
	return row(what, bytes > 0 && size(bytes), h('p.soft', {}, sentence(why)));
}

function decision({text, age_seconds}) {
	const [, what, why] = text.match(/^((?:group=\d+: )?[^:]*):? ?(.*)/);
	return row(sentence(what.replace('=', ' ')), ago(age_seconds), why && h('p.soft', {}, sentence(why)));
}

function restText({balancer, nodes, groups}) {
	const pinned = groups.filter(group => group.pinned).length;
	if (!balancer.can_move)
		return 'Moves wait for the level of the store: see `paxfs upgrade`.';
	if (!groups[0].leader)
		return 'Nothing can move while group 0 has no leader.';
	if (nodes.some(node => !node.up && node.state === 'active'))
		return 'Only repairs move copies while a node does not answer.';
	return `Nothing to move.${pinned ? ` An operator has pinned ${count(pinned, 'group')}.` : ''}`;
}

export function balancer(view) {
	const {on, steps, decisions} = view.balancer;
	const moves = [
		...view.groups.filter(group => group.move).map(({id, move}) => row(`Group ${id} ${move}`)),
		...view.shards.filter(shard => shard.move).map(({shard, note}) => row(`Shard ${shard} ${note}`))];
	const part = (id, title, items) => items.length > 0 && h('div', {id}, h('h3.soft', {}, title), rows(id, items));
	return section('balancer', 'Balancer', h('span.soft', {}, on ? 'on' : 'off, except for repairs'),
		moves.length + steps.length === 0 && h('p.soft', {}, sentence(restText(view))),
		h('div.columns', {},
			part('moves', 'Under way', moves),
			part('steps', 'Next', steps.map(plannedStep)),
			part('decisions', 'Decided', decisions.map(decision))));
}

// What this page cannot show.
export function gaps({names, nodes = []}) {
	const down = nodes.filter(node => !node.up).map(node => node.id);
	return h('footer.soft', {id: 'gaps'},
		down.length > 0 && h('p', {}, 'Charts and lists lack nodes that do not answer: ',
			down.join(', '), '.'),
		!names && h('p', {}, 'Names are hidden. Root and the owner see them at localhost.'));
}
