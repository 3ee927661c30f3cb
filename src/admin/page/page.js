// The status page of mqbridge. It polls status.json, history.json, senders.json and set-aside.json, and renders them.
//
// Values from the bridge (names, labels, reasons, addresses) are untrusted: they go only into text nodes and plain-text
// attributes, and are never parsed as markup.
const STATUS_EVERY_MS = 2000;
const HIDDEN_EVERY_MS = 15000;
// The polling interval of the other files.
const SLOW_EVERY_MS = 10000;
const PATIENCE_MS = 5000;
// The page is marked as stale after this long without a response.
const STALE_AFTER_MS = 7000;
// Rates are averaged over about this long.
const RATE_WINDOW_MS = 10000;
// The rows shown until the user clicks "Show all".
const FIRST_ROWS = 25;
const FIRST_PROBLEMS = 12;
// On a phone each row is a card, so a table with more rows than this shows only the troubled ones at first.
const FEW_ROWS = 5;
// If the rows are ranked instead, it shows this many, which fill most of a screen.
const TOP_ROWS = 2;
const PHONE = matchMedia('(max-width: 56rem)');
// A row keeps its place this long after it has recovered, so that one that fails repeatedly does not jump about.
const SETTLE_MS = 60000;
// A destination can take no messages without failing, so it is also troubled once one has waited this long.
const OVERDUE_S = 60;

const byId = (id) => document.getElementById(id);

// ---- DOM: nodes are described as data first, so that unchanged nodes keep their focus and selected text

const el = (name, props, ...children) => ({ name, props: props || {}, children: children.flat(9).filter((c) => c !== null && c !== '') });
const SVG = 'http://www.w3.org/2000/svg';
const OF_SVG = new Set(['svg', 'path', 'line', 'title']);

// What each node was built from, without its children.
const shapes = new WeakMap();
const shapeOf = (piece) => JSON.stringify(typeof piece === 'object' ? [piece.name, piece.props] : String(piece));

function build(piece) {
  const node = typeof piece === 'object' ? buildElement(piece) : document.createTextNode(String(piece));
  shapes.set(node, shapeOf(piece));
  return node;
}

function buildElement(piece) {
  const node = OF_SVG.has(piece.name) && piece.name !== 'title' || piece.props.svg
    ? document.createElementNS(SVG, piece.name)
    : document.createElement(piece.name);
  for (const [name, value] of Object.entries(piece.props)) {
    if (name !== 'svg' && value !== null && value !== undefined) node.setAttribute(name, value);
  }
  node.append(...piece.children.map(build));
  return node;
}

// Makes `pieces` the children of `node`, and replaces only the nodes that differ.
function fill(node, ...pieces) {
  const wanted = pieces.flat(9).filter((piece) => piece !== null && piece !== '');
  wanted.forEach((piece, index) => {
    const old = node.childNodes[index];
    if (!old) node.append(build(piece));
    else if (shapes.get(old) !== shapeOf(piece)) old.replaceWith(build(piece));
    else if (typeof piece === 'object') fill(old, piece.children);
  });
  while (node.childNodes.length > wanted.length) node.lastChild.remove();
}

// ---- formatting

const grouped = new Intl.NumberFormat('en-US');
const count = (number) => grouped.format(number);

function rate(number) {
  if (number === null || number === undefined) return '–';
  if (number === 0) return '0';
  if (number < 0.05) return '<0.1';
  return number < 9.95 ? number.toFixed(1) : count(Math.round(number));
}

function bytes(number) {
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB'];
  let unit = 0;
  while (number >= 1024 && unit < units.length - 1) {
    number /= 1024;
    unit += 1;
  }
  return `${unit === 0 || number >= 100 ? Math.round(number) : number.toFixed(1)} ${units[unit]}`;
}

function span(seconds) {
  const [minute, hour, day] = [60, 3600, 86400];
  if (seconds < minute) return `${Math.floor(seconds)} s`;
  if (seconds < hour) return `${Math.floor(seconds / minute)} min`;
  if (seconds < 2 * day) {
    const minutes = Math.floor((seconds % hour) / minute);
    return `${Math.floor(seconds / hour)} h${minutes ? ` ${minutes} min` : ''}`;
  }
  const hours = Math.floor((seconds % day) / hour);
  return `${Math.floor(seconds / day)} days${hours ? ` ${hours} h` : ''}`;
}

const plural = (number, one, many) => `${count(number)} ${number === 1 ? one : many || `${one}s`}`;
const clockTime = (text) => text.slice(11, 19);

// Formats a time stamp from the bridge as its age and its time of day.
function when(text, now) {
  if (!text) return ['–'];
  const ago = Math.max(0, (Date.parse(now) - Date.parse(text)) / 1000);
  const day = text.slice(0, 10) === now.slice(0, 10) ? '' : `${text.slice(0, 10)} `;
  return [el('time', { datetime: text }, `${span(ago)} ago`), el('span', { class: 'sub' }, `${day}${clockTime(text)}`)];
}

// Names are untrusted: isolate them, so that right-to-left text cannot reorder its surroundings.
const name = (text) => el('bdi', null, text);
// A long name may wrap after its separators.
const code = (text) => el('bdi', { class: 'code' }, text.split(/(?<=[\\/.:;=])/).flatMap((part, index) => (index ? [el('wbr'), part] : [part])));

// ---- states: shown by symbol and name, with colour only as an addition

const STATES = {
  forwarding: ['ok', '●'], up: ['ok', '●'], connected: ['ok', '●'], reachable: ['ok', '●'],
  standby: ['ok', '○'], waiting: ['idle', '○'], idle: ['idle', '○'], untried: ['idle', '○'], connecting: ['warn', '◆'], blocked: ['warn', '◆'],
  'waits for broker': ['warn', '◆'], 'waits for Windows': ['warn', '◆'], stalled: ['bad', '▲'],
  failing: ['bad', '▲'], unreachable: ['bad', '▲'], closed: ['bad', '■'], stopped: ['warn', '■'],
};

function state(word, note) {
  const [kind, sign] = STATES[word] || ['idle', '○'];
  return el('span', { class: `state ${kind}` }, el('span', { class: 'sign', 'aria-hidden': 'true' }, sign), ` ${word}`, note ? el('span', { class: 'sub' }, note) : null);
}

// Formats a count that should be zero, with a warning symbol if it is not.
const better0 = (number) => (number > 0 ? el('span', { class: 'state warn' }, el('span', { class: 'sign', 'aria-hidden': 'true' }, '▲'), ` ${count(number)}`) : '0');

// Formats the current rate, with the total since startup below it.
const flow = (now, total) => [perSecond(now), el('span', { class: 'sub' }, count(total))];

// ---- tables

// The ids of the sections that the user has unfolded.
const unfolded = new Set();

// Returns the first `limit` items, or all if the user has asked for them, and draws the button for that above `list`.
function fold(list, caption, items, limit, summary) {
  const section = list.parentNode;
  if (!section.querySelector(':scope > .more')) list.before(build(el('p', { class: 'more' }, el('span'), el('button', { type: 'button' }))));
  const more = section.querySelector(':scope > .more');
  const [note, button] = more.children;
  const isOpen = unfolded.has(section.id);
  const label = isOpen ? 'Show fewer' : `Show all ${count(items.length)}`;
  more.hidden = items.length <= limit;
  fill(note, summary);
  fill(button, label);
  button.setAttribute('aria-label', `${label}: ${caption}`);
  button.setAttribute('aria-expanded', isOpen);
  button.onclick = () => {
    if (!unfolded.delete(section.id)) unfolded.add(section.id);
    draw();
  };
  return isOpen ? items : items.slice(0, limit);
}

// When each row was last troubled.
const troubledAt = new Map();

// Splits rows into those that are or have just been troubled, and the others. Both keep their order.
function byTrouble(rows, key, troubled) {
  const now = Date.now();
  for (const [id, at] of troubledAt) if (now - at > SETTLE_MS) troubledAt.delete(id);
  for (const row of troubled) troubledAt.set(key(row), now);
  return [true, false].map((isFirst) => rows.filter((row) => troubledAt.has(key(row)) === isFirst));
}

// Renders a table. A column is { head, title, cls, cell(row) }; `why(row)` returns an optional detail line below a row.
// The rows for which `isTroubled(row)` holds are marked, and come first. If the rows are ranked, a phone shows
// the first few instead.
function table(section, caption, columns, rows, key, { why, isTroubled, isRanked } = {}) {
  let place = section.querySelector(':scope > .table');
  if (!place) {
    place = build(el('div', { class: 'table', tabindex: '0', role: 'region', 'aria-label': caption },
      el('table', { role: 'table' },
        el('caption', null, caption),
        el('thead', { role: 'rowgroup' }, el('tr', { role: 'row' })),
        el('tbody', { role: 'rowgroup' }))));
    section.append(place);
  }
  const head = columns.map((column) => el('th', { scope: 'col', role: 'columnheader', class: column.cls, title: column.title }, column.head, column.below ? el('span', { class: 'sub' }, column.below) : null));
  fill(place.querySelector('thead tr'), head);

  const troubled = new Set(isTroubled ? rows.filter(isTroubled) : []);
  const [first, others] = byTrouble(rows, (row) => `${section.id} ${key(row)}`, troubled);
  const limit = Math.min(FIRST_ROWS, PHONE.matches && rows.length > FEW_ROWS ? (isRanked ? TOP_ROWS : first.length) : rows.length);
  const summary = `${troubled.size ? count(troubled.size) : 'None'} of ${count(rows.length)} ${troubled.size > 1 ? 'need' : 'needs'} attention.`;
  const drawn = fold(place, caption, first.concat(others), limit, isTroubled ? summary : null);
  place.hidden = drawn.length === 0;

  const body = place.querySelector('tbody');
  const before = new Map([...body.children].map((row) => [row.dataset.key, row]));
  const wanted = [];
  const take = (id, cls) => {
    const row = before.get(id) || build(el('tr', { role: 'row', 'data-key': id }));
    row.className = cls;
    wanted.push(row);
    return row;
  };
  const taken = new Map();
  for (const row of drawn) {
    // Keys are not unique: two messages may share an id, and two sessions an address.
    const times = taken.get(key(row)) || 0;
    taken.set(key(row), times + 1);
    const id = `${times} ${key(row)}`;
    const mark = troubled.has(row) ? el('span', { class: 'sign mark', role: 'img', 'aria-label': 'needs attention:' }) : null;
    const cells = columns.map((column, index) => el(index === 0 ? 'th' : 'td', {
      role: index === 0 ? 'rowheader' : 'cell', scope: index === 0 ? 'row' : null, class: column.cls, 'data-label': column.head,
    }, index === 0 ? mark : null, el('span', { class: 'in' }, column.cell(row))));
    const reason = why && why(row);
    fill(take(id, reason ? 'has-why' : 'plain'), cells);
    if (reason) {
      fill(take(`why ${id}`, 'why'), el('td', { role: 'cell', colspan: String(columns.length) }, reason));
    }
  }
  const same = wanted.length === body.children.length && wanted.every((row, index) => body.children[index] === row);
  if (!same) body.replaceChildren(...wanted);
  section.hidden = false;
}

const reasonLine = (...pieces) => el('p', null, el('span', { class: 'sign', 'aria-hidden': 'true' }, '↳ '), ...pieces);
const ownReason = (row) => (row.reason ? reasonLine(row.reason) : null);
// Lists are sorted by name, because an order by traffic would change with every refresh.
const byName = new Intl.Collator('en-US', { numeric: true }).compare;

// ---- charts

// The points per chart. More than one per two pixels would be noise.
const POINTS = 120;
const HEIGHT = 36;

// Downsamples an hour to the points of a chart: the mean for rates, the peak for backlogs.
function folded(samples, isPeak) {
  const each = Math.ceil(samples.length / POINTS);
  return Array.from({ length: Math.ceil(samples.length / each) }, (_, point) => {
    const some = samples.slice(point * each, (point + 1) * each).filter((value) => value !== null);
    if (some.length === 0) return null;
    return isPeak ? Math.max(...some) : some.reduce((sum, value) => sum + value, 0) / some.length;
  });
}

// Returns the SVG path of a series as a line, with gaps for missing samples.
function line(values, most) {
  let path = '';
  let pen = 'M';
  values.forEach((value, x) => {
    if (value === null) {
      pen = 'M';
      return;
    }
    const y = HEIGHT - 1 - (value / most) * (HEIGHT - 3);
    path += `${pen}${x} ${y.toFixed(1)}`;
    if (pen === 'M') path += `h.5`;
    pen = 'L';
  });
  return path;
}

// Returns the SVG path of a series as an area down to the axis.
function area(values, most) {
  let path = '';
  let start = null;
  values.concat([null]).forEach((value, x) => {
    if (value === null) {
      if (start !== null) path += `L${x - 1} ${HEIGHT}L${start} ${HEIGHT}Z`;
      start = null;
      return;
    }
    const y = HEIGHT - 1 - (value / most) * (HEIGHT - 3);
    path += start === null ? `M${x} ${y.toFixed(1)}` : `L${x} ${y.toFixed(1)}`;
    if (start === null) start = x;
  });
  return path;
}

// Renders a chart with `filled` as an area and the optional `drawn` as a line; `what` is its accessible description.
function curve(filled, drawn, what, unit) {
  const seen = filled.concat(drawn || []).filter((value) => value !== null);
  if (seen.length === 0) return el('span', { class: 'quiet' }, 'no samples yet');
  const peak = Math.max(...seen);
  const [behind, before] = [folded(filled, !unit), drawn && folded(drawn, !unit)];
  const most = Math.max(...behind, ...(before || []), 0.001);
  const words = `${what}, last hour: ${peak === 0 ? 'none' : `peak ${unit === '/s' ? `${rate(peak)}/s` : count(peak)}`}`;
  return el('span', { class: peak === 0 ? 'curve flat' : 'curve' },
    el('svg', { viewBox: `0 0 ${POINTS} ${HEIGHT}`, preserveAspectRatio: 'none', role: 'img', 'aria-label': words },
      el('title', { svg: '1' }, words),
      el('line', { x1: '0', x2: String(POINTS), y1: String(HEIGHT - 0.5), y2: String(HEIGHT - 0.5), class: 'axis' }),
      peak === 0 ? null : el('path', { d: area(behind, most), class: 'area' }),
      peak === 0 || !before ? null : el('path', { d: line(before, most), class: 'line' })),
    el('span', { class: 'peak' }, peak === 0 ? '' : unit === '/s' ? `${rate(peak)}/s` : count(peak)));
}

// ---- data from the bridge

let status = null;
let senders = [];
let setAside = null;
let setAsideAt = 0;
let answeredAt = null;
let complaint = null;
// The number of consecutive failed requests.
let failures = 0;
// Recent counter readings, oldest first: { at, counters }.
let readings = [];
// History samples by series key, then by slot.
let samples = new Map();
let lastSlot = null;
let keptSlots = 360;

const seriesKey = (subject, of) => `${subject} ${of}`;

function counters(report) {
  const counted = new Map();
  const delivered = new Map(report.balances.map((balance) => [balance.route, balance.delivered]));
  for (const route of report.routes) counted.set(seriesKey('route', route.name), [route.received_messages, route.confirmed_messages]);
  for (const route of report.return_routes) counted.set(seriesKey('return-route', route.name), [route.received_messages, delivered.get(route.name) ?? 0]);
  for (const queue of report.outgoing) counted.set(seriesKey('destination', queue.destination), [0, queue.sent_messages]);
  return counted;
}

function take(report) {
  const last = readings.at(-1);
  if (last && report.uptime_ms < last.at) {
    // The bridge was restarted.
    readings = [];
    samples = new Map();
    lastSlot = null;
  }
  readings.push({ at: report.uptime_ms, counters: counters(report) });
  while (readings.length > 2 && report.uptime_ms - readings[1].at >= RATE_WINDOW_MS) readings.shift();
  status = report;
}

// Returns the incoming and outgoing messages per second; null while there is too little data.
function ratesOf(subject, of) {
  const key = seriesKey(subject, of);
  const [first, last] = [readings[0], readings.at(-1)];
  const now = last && last.counters.get(key);
  const before = readings.find((reading) => reading.counters.has(key));
  if (now && before && before !== last && last.at > before.at) {
    const seconds = (last.at - before.at) / 1000;
    const then = before.counters.get(key);
    // A counter that was reset counts from zero again.
    return now.map((value, index) => (value >= then[index] ? value - then[index] : value) / seconds);
  }
  const sampled = samples.get(key) && samples.get(key).get(lastSlot);
  return first && sampled ? [sampled[0], sampled[1]] : [null, null];
}

function takeHistory(excerpt) {
  keptSlots = excerpt.kept;
  if (excerpt.last_slot === null || (lastSlot !== null && excerpt.last_slot < lastSlot)) {
    // The bridge has just started, so request the whole history next time.
    samples = new Map();
    lastSlot = null;
    return;
  }
  lastSlot = excerpt.last_slot;
  for (const series of excerpt.series) {
    const key = seriesKey(series.subject, series.name);
    if (!samples.has(key)) samples.set(key, new Map());
    series.samples.forEach((sample, index) => samples.get(key).set(series.first_slot + index, sample));
  }
  for (const [key, slots] of samples) {
    for (const slot of slots.keys()) {
      if (slot <= lastSlot - keptSlots) slots.delete(slot);
    }
    if (slots.size === 0) samples.delete(key);
  }
}

// Returns one field of a series (0: in, 1: out, 2: waiting) for each slot of the hour, oldest first.
function hourOf(subject, of, index) {
  const slots = samples.get(seriesKey(subject, of));
  if (!slots || lastSlot === null) return [];
  return Array.from({ length: keptSlots }, (_, back) => {
    const sample = slots.get(lastSlot - keptSlots + 1 + back);
    return sample ? sample[index] : null;
  });
}

async function ask(path) {
  const answer = await fetch(path, { cache: 'no-store', credentials: 'omit', signal: AbortSignal.timeout(PATIENCE_MS) });
  if (!answer.ok) throw new Error(`HTTP status ${answer.status} for ${path}`);
  return answer.json();
}

// ---- rendering

function draw() {
  drawAge();
  if (!status) return;
  drawHead();
  drawAttention();
  drawFigures();
  drawRoutes();
  drawReturnRoutes();
  drawDestinations();
  drawSenders();
  drawSetAside();
  drawRefusals();
  drawConnectors();
  drawKeys();
  drawQueues();
  drawSessions();
}

function drawHead() {
  const manager = status.queue_manager;
  fill(byId('name'), name(manager.name));
  fill(byId('identity'), `mqbridge ${manager.version} · up ${span(manager.uptime_s)} · listens on `, code(manager.listen.join(', ')), ' · ', code(manager.guid));
  fill(byId('readiness'), status.ready
    ? el('span', { class: 'state ok' }, el('span', { class: 'sign', 'aria-hidden': 'true' }, '●'), ' ready')
    : el('span', { class: 'state bad' }, el('span', { class: 'sign', 'aria-hidden': 'true' }, '▲'), ' not ready'));
}

function drawAge() {
  const banner = byId('stale');
  const age = answeredAt === null ? null : Date.now() - answeredAt;
  const isStale = age === null ? complaint !== null : failures > 1 || age > STALE_AFTER_MS;
  document.body.classList.toggle('stale', isStale);
  banner.hidden = !isStale;
  if (isStale && status) {
    const since = new Date(answeredAt).toISOString();
    fill(banner, el('strong', null, 'No answer from the bridge'), ` since ${clockTime(since)} UTC, for ${span(age / 1000)}${complaint ? ` (${complaint})` : ''}. The data below is from that time.`);
  } else if (isStale) {
    fill(banner, el('strong', null, 'No answer from the bridge'), `: ${complaint}.`);
  }
  fill(byId('updated'), status && !isStale ? `as of ${clockTime(status.at)} UTC` : '');
  const who = status ? status.queue_manager.name : 'mqbridge';
  document.title = isStale ? `✕ ${who}: no answer` : !status ? who : status.ready ? who : `▲ ${who}: not ready`;
}

const failedTotal = () => total(status.queues.filter((queue) => ['sub-queue', 'dead-letter'].includes(queue.kind)), 'messages');

// The bridge supplies the list of problems and their text, the same as for mqbridge status.
function drawAttention() {
  const section = byId('attention');
  const { problems } = status;
  const list = section.querySelector('ul');
  fill(list, fold(list, 'Problems', problems, FIRST_PROBLEMS, null).map((problem) => {
    const text = el('bdi', { dir: 'ltr' }, problem.text);
    const isLinked = ['set-aside', 'dead-letters', 'refused-kept'].includes(problem.kind) || (problem.kind === 'refused' && problem.replay?.length > 0);
    const remedy = problem.remedy ? el('span', { class: 'remedy' }, ` → ${problem.remedy}`) : null;
    const commands = (problem.replay || []).map((command) => el('span', { class: 'sub' }, el('code', null, command)));
    return el('li', null, el('span', null, isLinked ? el('a', { href: '#set-aside' }, text) : text, remedy, commands));
  }));
  section.hidden = problems.length === 0;
}

function figure(label, value, unit, isBad, total) {
  return el('div', { class: isBad ? 'bad' : null }, el('dt', null, label), el('dd', null, el('span', { class: 'number' }, isBad ? el('span', { class: 'sign', 'aria-hidden': 'true' }, '▲ ') : null, value), unit ? el('span', { class: 'unit' }, ` ${unit}`) : null, total === undefined ? null : el('span', { class: 'sub' }, `${count(total)} total`)));
}

const total = (rows, counter) => rows.reduce((sum, row) => sum + row[counter], 0);

function sumOf(rates) {
  const known = rates.filter((number) => number !== null);
  return known.length || !rates.length ? known.reduce((sum, number) => sum + number, 0) : null;
}

function drawFigures() {
  const { routes, outgoing, sessions } = status;
  const into = sumOf(routes.map((route) => ratesOf('route', route.name)[1]));
  // The destinations also count acknowledgments. Routes with one destination each show all of its messages.
  const sending = [...new Map(status.return_routes.map((route) => [route.destination === '{reply_to}' ? route.name : route.destination.toLowerCase(), route])).values()];
  const back = sumOf(sending.map((route) => ratesOf('return-route', route.name)[1]));
  const waiting = routes.concat(outgoing);
  const messages = waiting.reduce((sum, queue) => sum + queue.queue_messages, 0);
  const oldest = Math.max(0, ...waiting.map((queue) => queue.queue_oldest_seconds));
  const failed = failedTotal();
  fill(byId('figures'),
    figure('From MSMQ', rate(into), into === null ? '' : '/s', false, total(routes, 'confirmed_messages')),
    figure('To MSMQ', rate(back), back === null ? '' : '/s', false, sending.reduce((sum, route) => sum + ofBalance(route, 'delivered'), 0)),
    figure('Waiting', count(messages)),
    figure('Oldest waiting', messages ? span(oldest) : '–'),
    figure('Failed messages', count(failed), '', failed > 0),
    figure('Unsent final acks', count(status.final_acks_owed)),
    figure('Sessions', count(sessions.length)));
}

// The same words and figures as in the route's line of mqbridge status.
const ofBalance = (route, term) => status.balances.find((balance) => balance.route === route.name)?.[term] ?? 0;
const failureColumns = [
  { head: 'Failed', title: 'failed messages that can be replayed', cls: 'num', cell: (route) => better0(ofBalance(route, 'kept')) },
  { head: 'Discarded', title: 'since startup', cls: 'num', cell: (route) => better0(ofBalance(route, 'discarded')) },
];

const named = (title, ...below) => [name(title), el('span', { class: 'sub' }, below)];

/**
 * Returns a route's security mode, as the end of the line below its name.
 * @param {{name: string}} route
 * @returns {string}
 */
const modeOf = (route) => (status.modes?.[route.name] ? ` · ${status.modes[route.name]}` : '');

/**
 * Returns what a route waits for, in the words of mqbridge status.
 * @param {{name: string, state: string}} route
 * @returns {string | null}
 */
function awaited(route) {
  if (!['forwarding', 'waiting'].includes(route.state)) return null;
  const kinds = status.problems.filter((problem) => problem.routes?.includes(route.name)).map((problem) => problem.kind);
  if (kinds.includes('connector')) return 'waits for broker';
  if (status.problems.some((problem) => problem.sending_routes?.includes(route.name))) return 'waits for Windows';
  return kinds.includes('route-stalled') ? 'stalled' : null;
}

// Adds the state of a pulling route's queue on Windows, unless it only repeats the route's.
function routeState(route) {
  const pull = status.pulls.find((pull) => pull.route === route.name);
  // This bridge is the first of a shared route.
  const role = pull?.state ?? status.bridges?.[route.name]?.[0]?.role;
  const word = route.state === 'forwarding' && role === 'standby' ? role : awaited(route) ?? route.state;
  return state(word, pull && pull.state !== word ? pull.state : null);
}

// Whether mqbridge status marks the route with "!". src/commands/status/routes.rs has the same rule, and its reasons.
function needsAttention(route) {
  const concerns = (problem) => (problem.kind !== 'broker-setting' && problem.routes?.includes(route.name)) || problem.sending_routes?.includes(route.name);
  return route.state !== 'forwarding' || Boolean(route.reason) || status.problems.some(concerns) || (ofBalance(route, 'kept') > 0 && failedTotal() > 0);
}

function drawRoutes() {
  const columns = [
    { head: 'Route', cls: 'name', cell: (route) => named(route.name, code(route.queue), ' → ', name(route.connector), modeOf(route)) },
    { head: 'State', cls: 'state-column', cell: routeState },
    { head: 'Accepted', below: 'total', title: RATE_AND_TOTAL, cls: 'num', cell: (route) => flow(ratesOf('route', route.name)[0], ofBalance(route, 'accepted')) },
    { head: 'Delivered', below: 'total', title: RATE_AND_TOTAL, cls: 'num', cell: (route) => flow(ratesOf('route', route.name)[1], ofBalance(route, 'delivered')) },
    { head: 'Accepted (area), delivered (line)', cls: 'chart', cell: (route) => curve(hourOf('route', route.name, 0), hourOf('route', route.name, 1), 'messages accepted and delivered per second', '/s') },
    { head: 'Waiting', cls: 'num', cell: (route) => [count(route.queue_messages), el('span', { class: 'sub' }, route.queue_messages ? bytes(route.queue_bytes) : '')] },
    { head: 'Oldest', cls: 'num', cell: (route) => (route.queue_messages ? span(route.queue_oldest_seconds) : '–') },
    { head: 'Backlog', cls: 'chart backlog', cell: (route) => curve(hourOf('route', route.name, 2), null, 'messages waiting', '') },
    ...failureColumns,
  ];
  if (status.routes.length) {
    table(byId('routes'), 'Table of routes from MSMQ', columns, status.routes, (route) => route.name, { why: ownReason, isTroubled: needsAttention });
  }
  byId('routes').hidden = status.routes.length === 0;
}

const RATE_AND_TOTAL = 'messages per second, and the total since startup';
const perSecond = (number) => [rate(number), number === null ? null : el('span', { class: 'unit' }, '/s')];

function drawReturnRoutes() {
  const columns = [
    { head: 'Route', cls: 'name', cell: (route) => named(route.name, code(route.queue), ' on ', name(route.connector), modeOf(route)) },
    { head: 'State', cls: 'state-column', cell: routeState },
    { head: 'Accepted', below: 'total', title: RATE_AND_TOTAL, cls: 'num', cell: (route) => flow(ratesOf('return-route', route.name)[0], ofBalance(route, 'accepted')) },
    { head: 'Accepted per second', cls: 'chart', cell: (route) => curve(hourOf('return-route', route.name, 0), null, 'messages accepted per second', '/s') },
    { head: 'Destination', cls: 'text', cell: (route) => code(route.destination === '{reply_to}' ? 'reply-to of each message' : route.destination) },
    { head: 'Duplicates', title: 'duplicate deliveries since startup', cls: 'num', cell: (route) => count(route.duplicates) },
    ...failureColumns,
  ];
  if (status.return_routes.length) {
    table(byId('return-routes'), 'Table of routes to MSMQ', columns, status.return_routes, (route) => route.name, { why: ownReason, isTroubled: needsAttention });
  }
  byId('return-routes').hidden = status.return_routes.length === 0;
}

function drawDestinations() {
  const columns = [
    { head: 'Queue', cls: 'name', cell: (queue) => code(queue.destination) },
    { head: 'State', cls: 'state-column', cell: (queue) => state(queue.state) },
    { head: 'Sent', below: 'total', title: `${RATE_AND_TOTAL}, including acknowledgments`, cls: 'num', cell: (queue) => flow(ratesOf('destination', queue.destination)[1], queue.sent_messages) },
    { head: 'Sent per second', cls: 'chart', cell: (queue) => curve(hourOf('destination', queue.destination, 1), null, 'messages sent per second', '/s') },
    { head: 'Waiting', cls: 'num', cell: (queue) => [count(queue.queue_messages), el('span', { class: 'sub' }, queue.queue_messages ? bytes(queue.queue_bytes) : '')] },
    { head: 'Oldest', cls: 'num', cell: (queue) => (queue.queue_messages ? span(queue.queue_oldest_seconds) : '–') },
    { head: 'Backlog', cls: 'chart backlog', cell: (queue) => curve(hourOf('destination', queue.destination, 2), null, 'messages waiting', '') },
    { head: 'Not acked', title: 'transactional messages that were sent and have no order acknowledgment yet', cls: 'num', cell: (queue) => count(queue.unacknowledged_messages) },
    { head: 'Final ack due', title: 'transactional messages that wait for their final acknowledgment', cls: 'num', cell: (queue) => count(queue.final_acks_awaited) },
    { head: 'Expired', title: 'messages that expired or could not be sent, since startup', cls: 'num', cell: (queue) => count(queue.expired_messages) },
  ];
  const rows = [...status.outgoing].sort((a, b) => byName(a.destination, b.destination));
  const isTroubled = (queue) => queue.state === 'failing' || (queue.queue_messages > 0 && queue.queue_oldest_seconds >= OVERDUE_S);
  const why = (queue) => (queue.reason ? reasonLine(queue.reason, el('span', { class: 'quiet' }, ` · for ${span(queue.failing_for_s || 0)}, attempt ${count(queue.attempt)}`)) : null);
  if (rows.length) table(byId('destinations'), 'Outgoing queues to other machines', columns, rows, (queue) => queue.destination, { why, isTroubled });
  byId('destinations').hidden = rows.length === 0;
}

/** @returns {void} */
function drawSenders() {
  const columns = [
    { head: 'Machine', cls: 'name', cell: (sender) => named(sender.name ?? sender.address ?? 'no name', code(sender.source_machine ?? '')) },
    { head: 'Last message', cls: 'when', cell: (sender) => (sender.last_message_at ? when(sender.last_message_at, status.at) : 'never') },
    { head: 'Accepted', title: 'since startup', cls: 'num', cell: (sender) => count(sender.accepted_messages) },
    { head: 'Failed', title: 'since startup', cls: 'num', cell: (sender) => better0(sender.failed_messages) },
    { head: 'Address', cls: 'when', cell: (sender) => code(sender.address ?? '–') },
    { head: 'Routes', cls: 'text', cell: (sender) => name(sender.routes.join(', ') || '–') },
    { head: 'Last signed by', cls: 'text', cell: (sender) => (sender.certificate ? named(sender.sender_name ?? sender.sender_id ?? 'no user', code(`MD5 ${sender.certificate}`)) : '–') },
  ];
  if (senders.length) table(byId('senders'), 'Machines that send messages', columns, senders, (sender) => sender.source_machine ?? sender.name, { isRanked: true });
  byId('senders').hidden = senders.length === 0;
}

function bodyOf(message) {
  if (message.encrypted) return el('span', { class: 'quiet' }, 'encrypted');
  if (!message.body) return '–';
  const { form, shown: text, bytes: size, is_cut: isCut } = message.body;
  if (size === 0) return el('span', { class: 'quiet' }, 'empty');
  return [el('pre', { class: form, dir: 'auto' }, text + (isCut ? ' …' : '')), el('span', { class: 'sub' }, `${form === 'hex' ? 'hex, ' : ''}${bytes(size)}`)];
}

function drawSetAside() {
  const section = byId('set-aside');
  if (!setAside) return;
  const columns = [
    { head: 'When', cls: 'when', cell: (message) => when(message.at, status.at) },
    { head: 'Reason', cls: 'text reason', cell: (message) => [name(message.reason || '–'), el('span', { class: 'sub' }, message.class || '')] },
    { head: 'From', cls: 'text', cell: (message) => code(message.origin || '–') },
    { head: 'Message', cls: 'text', cell: (message) => [code(message.message_id || (message.origin?.startsWith('route:') ? '–' : 'unreadable')), message.foreign_id ? el('span', { class: 'sub' }, 'published as ', code(message.foreign_id)) : null, el('span', { class: 'sub' }, [message.delivery || '', message.encrypted ? ', encrypted' : ''])] },
    { head: 'Sent', cls: 'when', cell: (message) => when(message.sent_at, status.at) },
    { head: 'Size', cls: 'num', cell: (message) => bytes(message.bytes) },
  ];
  if (setAside.body_preview) {
    columns.push({ head: 'Label', cls: 'text', cell: (message) => (message.label ? el('bdi', null, message.label) : '–') });
    columns.push({ head: 'Body', cls: 'text body', cell: bodyOf });
  }
  fill(section.querySelector(':scope > .empty'), setAside.queues.length ? '' : '● There are no failed messages.');
  const before = new Map([...section.querySelectorAll('.queue')].map((place) => [place.dataset.key, place]));
  const wanted = setAside.queues.map((queue) => {
    const id = `aside ${queue.name}`;
    let place = before.get(id);
    if (!place) {
      place = build(el('div', { class: 'queue', 'data-key': id }, el('h3'), el('p', { class: 'replay' }), el('p', { class: 'note quiet' })));
      place.id = id;
    }
    fill(place.querySelector('h3'), code(queue.name), el('span', { class: 'quiet' }, ` ${plural(queue.messages, 'message')}, ${bytes(queue.bytes)}`));
    const command = setAside.replay?.[queue.name];
    fill(place.querySelector('.replay'), command ? ['Once the cause is fixed, replay them: ', el('code', null, command)] : []);
    const shownOnly = queue.newest.length > 0 && queue.newest.length < queue.messages ? `the ${queue.newest.length} newest` : '';
    fill(place.querySelector('.note'), [queue.not_shown, shownOnly].filter(Boolean).join('; '));
    if (queue.newest.length) {
      table(place, `Messages in ${queue.name}`, columns, queue.newest, (message) => `${message.message_id} ${message.at} ${message.bytes}`);
    } else {
      place.querySelectorAll(':scope > .table, :scope > .more').forEach((former) => former.remove());
    }
    return place;
  });
  for (const [id, place] of before) if (!wanted.some((kept) => kept.dataset.key === id)) place.remove();
  wanted.forEach((place) => {
    if (!place.isConnected) section.append(place);
  });
  section.hidden = false;
}

function drawRefusals() {
  const columns = [
    { head: 'Reason', cls: 'name', cell: (refusal) => [refusal.outcome, el('span', { class: 'sub' }, status.refusal_causes[refusal.outcome] || refusal.class)] },
    { head: 'Route', cls: 'text', cell: (refusal) => (refusal.route ? name(refusal.route) : el('span', { class: 'quiet' }, 'none')) },
    { head: 'Messages', cls: 'num', cell: (refusal) => count(refusal.messages) },
  ];
  const rows = [...status.refusals].sort((a, b) => b.messages - a.messages || (a.outcome < b.outcome ? -1 : 1));
  if (rows.length) table(byId('refusals'), 'Messages that failed on arrival, by reason and route', columns, rows, (row) => `${row.route} ${row.outcome} ${row.class}`);
  byId('refusals').hidden = rows.length === 0;
}

function drawConnectors() {
  const columns = [
    { head: 'Name', cls: 'name', cell: (row) => name(row.name) },
    { head: 'State', cls: 'state-column', cell: (row) => state(row.state, row.attempt ? `attempt ${count(row.attempt)}` : '') },
    { head: 'Server', cls: 'text', cell: (row) => code(row.peer || '–') },
  ];
  const rows = [...status.connectors];
  const { directory } = status;
  if (directory) {
    rows.push({ name: `directory (${directory.kind})`, state: directory.state, peer: directory.server, reason: directory.reason, attempt: 0 });
  }
  const isTroubled = (row) => Boolean(row.reason) || !['up', 'reachable', 'untried'].includes(row.state);
  if (rows.length) table(byId('connectors'), 'Connections to brokers and the directory', columns, rows, (row) => row.name, { why: ownReason, isTroubled });
  byId('connectors').hidden = rows.length === 0;
}

function drawKeys() {
  const { key_cache: cache } = status;
  const section = byId('keys');
  const pair = (label, ...value) => el('div', null, el('dt', null, label), el('dd', null, value));
  const opened = cache.hits + cache.joined + cache.misses;
  fill(section.querySelector('dl'),
    pair('Bodies decrypted', count(cache.decrypted_bodies)),
    pair('Key lookups', count(opened), `: ${plural(cache.hits + cache.joined, 'hit')}, ${plural(cache.misses, 'miss', 'misses')}`),
    pair('Cache hit rate', opened ? `${Math.floor(((cache.hits + cache.joined) / opened) * 1000) / 10} %` : '–'),
    pair('RSA operations', count(cache.rsa_operations), cache.rsa_operations ? `, ${(cache.rsa_ms / cache.rsa_operations).toFixed(1)} ms each` : ''),
    pair('Cached keys', count(cache.keys), ` from ${plural(cache.machines, 'machine')}`),
    pair('Evicted keys', count(cache.evictions)),
    cache.private_keys.map((key) => pair(`Private key, ${key.bits} bits`, code(key.fingerprint.slice(0, 16)), el('span', { class: 'sub' }, key.published.length ? key.published.join(', ') : 'not published'))));
  section.hidden = false;
}

function drawQueues() {
  const columns = [
    { head: 'Queue', cls: 'name', cell: (queue) => code(queue.name) },
    { head: 'Type', cls: 'text', cell: (queue) => (queue.kind === 'no-route' ? state('failing', 'no route') : { journal: 'journal of forwarded or sent messages', sent: 'sent, awaiting final acknowledgment' }[queue.kind] || queue.kind) },
    { head: 'Messages', cls: 'num', cell: (queue) => count(queue.messages) },
    { head: 'Size', cls: 'num', cell: (queue) => bytes(queue.bytes) },
    { head: 'Oldest', cls: 'num', cell: (queue) => (queue.oldest_age_s === null ? '–' : span(queue.oldest_age_s)) },
  ];
  const elsewhere = new Set(['route', 'outgoing', 'sub-queue', 'dead-letter']);
  const rows = status.queues.filter((queue) => !elsewhere.has(queue.kind) && queue.messages > 0);
  if (rows.length) table(byId('queues'), 'Journals, sent messages and queues without a route', columns, rows, (queue) => queue.name, { isTroubled: (queue) => queue.kind === 'no-route' });
  byId('queues').hidden = rows.length === 0;
}

function drawSessions() {
  const columns = [
    { head: 'Address', cls: 'name', cell: (session) => code(session.peer) },
    { head: 'Queue manager', cls: 'text', cell: (session) => code(session.source_machine) },
    { head: 'Opened by', cls: 'text', cell: (session) => (session.role === 'initiator' ? 'this bridge' : 'the other machine') },
    { head: 'Open for', cls: 'num', cell: (session) => span(session.age_s) },
    { head: 'Messages received', cls: 'num', cell: (session) => count(session.received_messages) },
  ];
  const rows = [...status.sessions].sort((a, b) => byName(a.peer, b.peer));
  if (rows.length) table(byId('sessions'), 'Open sessions with other machines', columns, rows, (session) => session.peer);
  byId('sessions').hidden = rows.length === 0;
}

// ---- polling

async function askStatus() {
  try {
    take(await ask('status.json'));
    answeredAt = Date.now();
    complaint = null;
    failures = 0;
  } catch (error) {
    failures += 1;
    complaint = error.name === 'TimeoutError' ? `timed out after ${PATIENCE_MS / 1000} s` : error instanceof TypeError ? 'connection failed' : error.message;
  }
  // Keep polling even if rendering throws.
  try {
    draw();
    if (failures === 0) {
      await askSetAside();
      draw();
    }
  } finally {
    setTimeout(askStatus, document.hidden ? HIDDEN_EVERY_MS : STATUS_EVERY_MS);
  }
}

async function askHistory() {
  try {
    takeHistory(await ask(`history.json?since=${lastSlot === null ? 0 : lastSlot + 1}`));
    draw();
  } catch {
    // The status poll already reports connection failures.
  } finally {
    setTimeout(askHistory, lastSlot === null ? STATUS_EVERY_MS : SLOW_EVERY_MS);
  }
}

/** @returns {Promise<void>} */
async function askSenders() {
  try {
    ({ senders } = await ask('senders.json'));
    draw();
  } catch {
    // The status poll already reports connection failures.
  } finally {
    setTimeout(askSenders, document.hidden ? 4 * HIDDEN_EVERY_MS : SLOW_EVERY_MS);
  }
}

// Fetches set-aside.json when the message counts have changed, and otherwise at the slow interval.
async function askSetAside() {
  const known = setAside && setAside.queues.reduce((sum, queue) => sum + queue.messages, 0);
  if (known === failedTotal() && Date.now() - setAsideAt < SLOW_EVERY_MS) return;
  try {
    setAside = await ask('set-aside.json');
    setAsideAt = Date.now();
  } catch {
    // The next poll retries.
  }
}

askStatus().finally(askHistory).finally(askSenders);
setInterval(drawAge, 1000);
PHONE.addEventListener('change', draw);
