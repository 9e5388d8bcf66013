// Shows the clients: their connections, their watchers and their slow requests. The members have
// already escaped the strings that clients choose. The parameter `issuer` selects the connections
// of one CA, and `each` turns the grouping of connections off.
import {call} from './api.js';
import {badge, element, link, missingNotice, render, table} from './dom.js';
import {brief, count, duration, plural, size, visible, withResource} from './format.js';

const ROWS_MAX = 50;
const STALLED_MILLIS = 1000;

const milliseconds = (micros) => `${count(Math.round(micros / 1000))} ms`;

const CLIENT_COLUMNS = [
  ['Client', ({client}) => element('span.key', client.address), 'nowrap'],
  ['User', ({client}) => client.user || '–', 'text'],
  ['Member', ({client}) => visible(client.member), 'nowrap'],
];

// An issuer consists of a fingerprint, a space and a name.
const fingerprintOf = (issuer) => issuer.split(' ')[0];

function issuerCell({certificate_issuer: issuer, certificate_expiry: expiry}) {
  if (issuer) {
    return element('span.key', {title: issuer}, fingerprintOf(issuer));
  }
  return expiry > 0 ? 'unknown' : '–';
}

function issuerTable(totals) {
  const counts = new Map();
  for (const {issuer, connections} of totals.flatMap((total) => total.issuers)) {
    counts.set(issuer, (counts.get(issuer) ?? 0) + Number(connections));
  }
  const linkTo = (issuer) => link('clients', {issuer}, element('span.key', issuer));
  return table([
    ['Fingerprint', ([issuer]) => linkTo(fingerprintOf(issuer)), 'nowrap'],
    ['Name', ([issuer]) => issuer.slice(issuer.indexOf(' ') + 1), 'text'],
    ['Connections', ([, connections]) => count(connections), 'number'],
  ], [...counts].sort(), 'No member reports a client certificate.');
}

const CONNECTION_COLUMNS = [
  ['ID', ({client, group_size: connections}) =>
    connections > 0 ? plural(connections, 'connection') : element('span.key', client.id), 'nowrap'],
  ...CLIENT_COLUMNS,
  ['Issuer', issuerCell, 'nowrap'],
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
  ['Keys', (row) => element('span.key', withResource(row.keys, row.resource)), 'text'],
  ...CLIENT_COLUMNS,
  ['State', watcherState],
  ['Revisions behind', (row) => count(row.lag_revisions), 'number'],
  ['Unread', (row) => size(row.unread_bytes), 'number'],
];

const SLOW_COLUMNS = [
  ['Ended', (row) => `${duration(row.age_millis / 1000)} ago`, 'nowrap'],
  ['Method', (row) => row.method],
  ['Keys', (row) => element('span.key', withResource(row.keys, row.resource)), 'text'],
  ...CLIENT_COLUMNS,
  ['Result', (row) => row.code],
  ['Longest phase', ({phases: [phase]}) => phase && `${phase.name}, ${milliseconds(phase.micros)}`],
  ['Duration', (row) => milliseconds(row.micros), 'number'],
];

export const load = (parameters) => Promise.all([
  call('Clients',
    {limit: ROWS_MAX, grouped: !parameters.has('each'), issuer: parameters.get('issuer')}),
  call('Watchers', {limit: ROWS_MAX}),
  call('SlowRequests', {limit: ROWS_MAX}),
]);

function connectionsNote({connections, totals}, parameters) {
  const shown = connections.reduce((sum, row) => sum + Math.max(row.group_size, 1), 0);
  const all = totals.reduce((sum, total) => sum + Number(total.connections), 0);
  const selection = parameters.has('issuer') ? {issuer: parameters.get('issuer')} : {};
  return [
    `${count(shown)} of ${count(all)}, the busiest first · `,
    parameters.has('each') ?
      link('clients', selection, 'Group by client') :
      link('clients', {...selection, each: 1}, 'List each'),
    parameters.has('issuer') && [' · ', link('clients', {}, 'Show all issuers')],
  ];
}

export function show([clients, watchers, slow], parameters) {
  render('view-notices',
    missingNotice('clients', [clients, watchers, slow].flatMap((response) => response.missing)));
  render('connections-note', connectionsNote(clients, parameters));
  render('connections', table(CONNECTION_COLUMNS, clients.connections, 'No connection matches.'));
  render('issuers', issuerTable(clients.totals));
  render('watchers-note',
    `${watchers.watchers.length} of ${count(watchers.total)}, those that lag first`);
  render('watchers', table(WATCHER_COLUMNS, watchers.watchers, 'No client watches a key.'));
  render('slow-note', `above ${milliseconds(slow.threshold_micros)}, the newest first`);
  render('slow', table(SLOW_COLUMNS, slow.requests, 'No recent request was slow.'));
}
