// Shows the clients: their connections, their watchers and their slow requests. The members have
// already escaped the strings that clients choose.
import {call} from './api.js';
import {badge, element, notice, render, table} from './dom.js';
import {brief, count, duration, size, visible} from './format.js';

const ROWS_MAX = 50;
const STALLED_MILLIS = 1000;

const milliseconds = (micros) => `${count(Math.round(micros / 1000))} ms`;

const CLIENT_COLUMNS = [
  ['Client', ({client}) => element('span.key', client.address), 'nowrap'],
  ['User', ({client}) => client.user || '–', 'text'],
  ['Member', ({client}) => visible(client.member), 'nowrap'],
];

const CONNECTION_COLUMNS = [
  ['ID', ({client}) => element('span.key', client.id), 'nowrap'],
  ...CLIENT_COLUMNS,
  ['Agent', ({agent}) => element('span', {title: agent}, agent.split(' ')[0] || '–'), 'text'],
  ['Age', (row) => duration(row.age_seconds), 'number'],
  ['Streams', (row) => count(row.streams), 'number'],
  ['Requests/s', (row) => brief(row.requests_per_second), 'number'],
  ['CPU', (row) => `${(row.processor_share * 100).toFixed(1)}%`, 'number'],
  ['Received', (row) => size(row.counters.received_bytes), 'number'],
  ['Sent', (row) => size(row.counters.sent_bytes), 'number'],
];

function watcherState(row) {
  if (row.unread_millis >= STALLED_MILLIS) {
    return badge('bad', `not reading for ${duration(row.unread_millis / 1000)}`);
  }
  return row.lag_revisions > 0 ? badge('warn', 'behind') : badge('good', 'current');
}

const WATCHER_COLUMNS = [
  ['Keys', (row) => element('span.key', row.keys), 'text'],
  ...CLIENT_COLUMNS,
  ['State', watcherState],
  ['Revisions behind', (row) => count(row.lag_revisions), 'number'],
  ['Unread', (row) => size(row.unread_bytes), 'number'],
];

const SLOW_COLUMNS = [
  ['Ended', (row) => `${duration(row.age_millis / 1000)} ago`, 'nowrap'],
  ['Method', (row) => row.method],
  ['Keys', (row) => element('span.key', row.keys), 'text'],
  ...CLIENT_COLUMNS,
  ['Result', (row) => row.code],
  ['Longest phase', ({phases: [phase]}) => phase && `${phase.name}, ${milliseconds(phase.micros)}`],
  ['Duration', (row) => milliseconds(row.micros), 'number'],
];

export const load = () => Promise.all(
  ['Clients', 'Watchers', 'SlowRequests'].map((method) => call(method, {limit: ROWS_MAX})));

export function show([clients, watchers, slow]) {
  const missing = new Set([clients, watchers, slow].flatMap((response) => response.missing)
    .map((member) => visible(`${member.name} ${member.reason}.`)));
  const connections = clients.totals.reduce((sum, total) => sum + Number(total.connections), 0);
  render('view-notices', missing.size > 0 &&
    notice('neutral', 'The clients of some members are missing.', [...missing].join(' ')));
  render('connections-note',
    `${clients.connections.length} of ${count(connections)}, the busiest first`);
  render('connections', table(CONNECTION_COLUMNS, clients.connections, 'No client is connected.'));
  render('watchers-note',
    `${watchers.watchers.length} of ${count(watchers.total)}, those that lag first`);
  render('watchers', table(WATCHER_COLUMNS, watchers.watchers, 'No client watches a key.'));
  render('slow-note', `above ${milliseconds(slow.threshold_micros)}, the newest first`);
  render('slow', table(SLOW_COLUMNS, slow.requests, 'No recent request was slow.'));
}
