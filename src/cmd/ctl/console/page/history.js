// Shows the retained writes of one key. The parameters are `key` and `until`, which is the newest
// revision to show. The console never fetches values, because they can be secrets.
import {call} from './api.js';
import {badge, byId, element, link, placeholder, render, table, viewAddress} from './dom.js';
import {count, dateAndTime, duration, hexId, keyBytes, plural, size, visible} from './format.js';

const REVISIONS_MAX = 100;

let shownKey = '';

byId('history-form').addEventListener('submit', (event) => {
  event.preventDefault();
  location.hash = viewAddress('history', {key: byId('history-key').value});
});

function changeBadge(write) {
  if (write.deleted) {
    return badge('bad', 'deleted');
  }
  return write.version === '1' ? badge('good', 'created') : badge('neutral', 'updated');
}

function timeOf(write, now) {
  if (write.time_ms === '0') {
    return element('span.muted', {title: write.unknown_reason}, 'unknown');
  }
  return [dateAndTime(write.time_ms), ' ',
    element('span.muted', `${duration((now - write.time_ms) / 1000)} ago`)];
}

const causeOf = ({cause, changes}) => changes > 1 ? `${cause} of ${count(changes)} keys` : cause;

function writeTable({revisions, time_ms: now}) {
  return table([
    ['Revision', (write) => element('span.key', write.revision), 'nowrap'],
    ['Change', changeBadge],
    ['Time', (write) => timeOf(write, now), 'nowrap'],
    ['Request', (write) => causeOf(write) || '–'],
    ['User', (write) => write.user || '–', 'text'],
    ['Client', (write) => element('span.key', write.client_address || '–'), 'nowrap'],
    ['Member', (write) => visible(write.member) || '–', 'nowrap'],
    ['Lease', (write) => element('span.key', write.lease === '0' ? '–' : hexId(write.lease))],
    ['Size', (write) => write.deleted ? '–' : size(write.value_bytes), 'number'],
  ], revisions, 'No write of this key is retained.');
}

// Returns the line below the table, which says what the table lacks and links to the other pages.
function footer({revisions, more, compact_revision: compacted, missing}, key, until) {
  const remarks = new Set([
    `${plural(revisions.length, 'write')}.`,
    !more && compacted !== '0' && `The history before revision ${compacted} is compacted.`,
    ...revisions.map((write) => write.unknown_reason),
    ...missing.map((member) => `${member.name} ${member.reason}.`),
    'To compare values, use mainstayctl history --diff.',
  ]);
  return element('div.spread.footer',
    element('span.muted', visible([...remarks].filter(Boolean).join(' '))),
    element('span.choices',
      until && link('history', {key}, 'Newest'),
      more && link('history', {key, until: BigInt(revisions.at(-1).revision) - 1n}, 'Older')));
}

export async function load(parameters) {
  const key = parameters.get('key') ?? '';
  // Set the input only when the key changes, so that a refresh does not disturb typing.
  if (key !== shownKey) {
    byId('history-key').value = shownKey = key;
  }
  // A serializable read also works without a quorum.
  return key === '' ? null : call('KeyHistory', {key: keyBytes(key), limit: REVISIONS_MAX,
    max_revision: parameters.get('until'), serializable: true});
}

export function show(response, parameters) {
  render('versions', response === null ?
    placeholder('Enter a key, or click one in the key space.') :
    [writeTable(response), footer(response, parameters.get('key'), parameters.get('until'))]);
}
