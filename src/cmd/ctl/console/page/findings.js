// Shows the findings of `mainstayctl status`. The page makes no judgments of its own.
import {badge, element, notice, placeholder, render} from './dom.js';

// From the worst verdict to the best.
const VERDICTS = new Map([
  ['failure', {tone: 'bad', label: 'Failure'}],
  ['warning', {tone: 'warn', label: 'Warning'}],
  ['unknown', {tone: 'neutral', label: 'No problem found'}],
  ['ok', {tone: 'good', label: 'Healthy'}],
]);

let findings = [];

const having = (...verdicts) =>
  verdicts.flatMap((verdict) => findings.filter((finding) => finding.verdict === verdict));

// Shows the text between backticks as code.
const withCode = (text) =>
  text.split('`').map((part, i) => i % 2 === 1 ? element('span.key', part) : part);

// Consecutive findings with the same advice share it.
const rows = (list) => list.map(({verdict, check, summary, advice}, i) => element('div.finding',
  badge(VERDICTS.get(verdict).tone, verdict), element('strong', check),
  element('div', summary,
    advice !== list[i + 1]?.advice && element('div.muted', withCode(advice)))));

/** Returns the tone of the worst warning or failure of these checks, or "neutral". */
export function toneOf(...checks) {
  const worst = having('failure', 'warning').find((finding) => checks.includes(finding.check));
  return worst ? VERDICTS.get(worst.verdict).tone : 'neutral';
}

/** Shows a DoctorReport in the overview, its verdict in the header, and failures above each view. */
export function show(report) {
  findings = report.findings;
  const {tone, label} = VERDICTS.get(report.verdict);
  render('health', badge(tone, label));
  render('failures', having('failure').map(({check, summary}) => notice('bad', check, summary)));
  render('problems', rows(having('failure', 'warning')));
  render('passed-count', `${having('unknown').length} unknown, ${having('ok').length} ok`);
  render('passed', rows(having('unknown', 'ok')));
}

/** Removes the findings, which may no longer be true. */
export function clear() {
  findings = [];
  render('health', badge('bad', 'No data'));
  render('problems', placeholder('The cluster could not be examined.'));
  ['failures', 'passed-count', 'passed'].forEach((id) => render(id));
}
