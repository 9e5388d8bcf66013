// Shows the retained writes of one key. The parameters are `key`, `until`, which is the newest
// revision to list, and `diff`, which is the revision whose diff is shown. The page never receives
// values. The command renders the diffs, and hides secrets in them.
import {call} from './api.js';
import {badge, byId, element, link, placeholder, render, table, viewAddress} from './dom.js';
import {count, dateAndTime, duration, hexId, keyBytes, plural, size, visible} from './format.js';

const REVISIONS_MAX = 100;
const SUMMARIES_MAX = 20;
const DIFF_TONES = {'+': '.good', '-': '.bad', '@': '.accent'};

let shownKey = '';
// The responses of KeyChange for the listed writes, so that a refresh reads no value again.
let knownChanges = new Map();

byId('history-form').addEventListener('submit', (event) => {
  event.preventDefault();
  location.hash = viewAddress('history', {key: byId('history-key').value});
});

// The diff is above the table, which can be longer than the window.
byId('versions').addEventListener('click', (event) => {
  if (event.target.closest('a')) {
    window.scrollTo(0, 0);
  }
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

function diffPanel({revision, change: {diff, manager}}) {
  const lineOf = (text) => element(`div${DIFF_TONES[text[0]] ?? ''}`, text);
  return [element('h2', `Revision ${revision} `, manager && element('small', `by ${manager}`)),
    diff.startsWith('@@') ?
      element('div.diff.key', {tabindex: 0}, diff.trimEnd().split('\n').map(lineOf)) :
      element('p.muted', diff)];
}

function writeTable({revisions, selected, time_ms: now}, parameters) {
  const diffLink = (write) => link('history',
    {...Object.fromEntries(parameters), diff: write.revision},
    element(write === selected ? 'strong' : 'span', write.change?.what || 'Show'));
  return table([
    ['Revision', (write) => element('span.key', write.revision), 'nowrap'],
    ['Change', changeBadge],
    ['Diff', diffLink, 'summary'],
    ...revisions.some((write) => write.change?.manager) ?
      [['Manager', (write) => write.change?.manager || '–', 'nowrap']] : [],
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
  ]);
  return element('div.spread.footer',
    element('span.muted', visible([...remarks].filter(Boolean).join(' '))),
    element('span.choices',
      until && link('history', {key}, 'Newest'),
      more && link('history', {key, until: BigInt(revisions.at(-1).revision) - 1n}, 'Older')));
}

// Sets the property `change` of each of `writes`.
async function loadChanges(key, lineage, writes) {
  const changes = new Map();
  for (const write of new Set(writes)) {
    const id = `${lineage} ${write.revision} ${key}`;
    write.change = knownChanges.get(id) ??
      await call('KeyChange', {key: keyBytes(key), max_revision: write.revision});
    changes.set(id, write.change);
  }
  knownChanges = changes;
}

export async function load(parameters) {
  const typed = parameters.get('key') ?? '';
  // Set the input only when the key changes, so that a refresh does not disturb typing.
  if (typed !== shownKey) {
    byId('history-key').value = shownKey = typed;
  }
  if (typed === '') {
    return null;
  }
  const [, object, namespace] = typed.match(/^([\w.-]+\/[\w.:-]+) +-n +([\w-]+)$/) ?? [];
  const key = object ? (await call('ObjectKey', {object, namespace})).key : typed;
  // A serializable read also works without a quorum.
  const response = await call('KeyHistory', {key: keyBytes(key), limit: REVISIONS_MAX,
    max_revision: parameters.get('until'), serializable: true});
  const {revisions, history_id: lineage} = response;
  const selected =
    revisions.find((write) => write.revision === parameters.get('diff')) ?? revisions[0];
  await loadChanges(key, lineage, selected ? [selected, ...revisions.slice(0, SUMMARIES_MAX)] : []);
  return {...response, selected};
}

export function show(response, parameters) {
  render('diff', response?.selected && diffPanel(response.selected));
  render('versions', response === null ?
    placeholder('Enter a key, or click one in the key space.') :
    [writeTable(response, parameters),
      footer(response, parameters.get('key'), parameters.get('until'))]);
}
