
const pollInterval = 2000, span = 60 * 60 * 1000, spanMin = 60 * 1000, gapMax = 5000; // milliseconds
const byId = id => document.getElementById(id);
const count = new Intl.NumberFormat("en");
let samples = [], last = null, paused = false, timer = 0;

// An outage completes no calls, so a latency is at least the age of the oldest unanswered call.
const vitals = [
  { title: "Latency, p99", of: s => Math.max(s.p99_us, s.oldest_us), show: formatMicros },
  { title: "Queued calls, p99", of: s => Math.max(s.queued_p99_us, s.queued_oldest_us), show: formatMicros },
  { title: "Commands per second", of: s => s.commands_per_second, show: n => count.format(n) },
  { title: "Errors per second", of: s => s.errors_per_second, show: n => count.format(n) },
  { title: "Hit rate", of: s => 100 * s.hits_per_second / (s.hits_per_second + s.misses_per_second), show: percent, top: 100 },
  { title: "CPU, of one core", of: s => s.cpu_percent, show: percent },
];

const series = [
  { title: "Bytes received per second", of: s => s.in_bytes_per_second, show: size },
  { title: "Bytes sent per second", of: s => s.out_bytes_per_second, show: size },
  { title: "Maximum replication lag (entries)", of: s => s.lag_entries, show: n => count.format(n) },
  { title: "Data set size", of: s => s.data, show: size },
  { title: "Connected clients, this node", of: s => s.connected, show: n => count.format(n) },
  { title: "Evicted keys per second", of: s => s.evicted_per_second, show: n => count.format(n) },
  { title: "Expired keys per second", of: s => s.expired_per_second, show: n => count.format(n) },
];

function percent(n) { return Math.round(n) + " %"; }

function size(n) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  let i = 0;
  for (; n >= 1024 && i < units.length - 1; i++) n /= 1024;
  return (i ? n.toFixed(n < 10 ? 1 : 0) : n) + " " + units[i];
}

function duration(ms) {
  const s = Math.floor(ms / 1000), parts = [[86400, "d"], [3600, "h"], [60, "min"], [1, "s"]];
  const i = Math.max(0, parts.findIndex(([n]) => s >= n));
  if (s === 0) return "0 s";
  const first = Math.floor(s / parts[i][0]), rest = i < 3 ? Math.floor(s % parts[i][0] / parts[i + 1][0]) : 0;
  return first + " " + parts[i][1] + (rest ? " " + rest + " " + parts[i + 1][1] : "");
}

// formatMicros formats a duration that is given in microseconds.
function formatMicros(us) {
  const [n, unit] = us < 1000 ? [us, "µs"] : us < 1e6 ? [us / 1000, "ms"] : [us / 1e6, "s"];
  return (us < 1000 || n >= 100 ? Math.round(n) : n.toPrecision(3)) + " " + unit;
}

// ago returns an element that shows the time elapsed since ms, by the browser's clock.
function ago(ms) {
  return make("time", { datetime: new Date(ms).toISOString() }, duration(Math.max(0, Date.now() - ms)) + " ago");
}

// clock returns an element that shows the time of day at ms, in the browser's time zone.
function clock(ms) {
  return make("time", { datetime: new Date(ms).toISOString() }, new Date(ms).toLocaleTimeString("en-GB"));
}

const maxCommandLength = 300;

// formatCommand formats a command as one line. It escapes invisible characters and truncates long commands.
function formatCommand(args) {
  const shown = args.map(a => (/^$|[\s"]/u.test(a) ? JSON.stringify(a) : a).replace(/(?! )[\p{C}\p{Z}]/gu, c => "\\u{" + c.codePointAt(0).toString(16) + "}"));
  const all = Array.from(shown.join(" "));
  return all.length <= maxCommandLength ? all.join("") : all.slice(0, maxCommandLength - 1).join("") + "…";
}

// make builds an element. A name with the prefix "svg:" denotes an SVG element.
function make(name, attributes, ...children) {
  const svg = name.startsWith("svg:");
  const e = svg ? document.createElementNS("http://www.w3.org/2000/svg", name.slice(4)) : document.createElement(name);
  for (const [k, v] of Object.entries(attributes || {})) e.setAttribute(k, v);
  e.append(...children.map(c => typeof c === "object" ? c : String(c)));
  return e;
}

// change sets the text only if it differs, so that screen readers do not announce it again.
function change(e, text) { if (e.textContent !== text) e.textContent = text; }

function fill(e, children) {
  const fresh = make(e.localName, {}, ...children);
  if (fresh.innerHTML !== e.innerHTML) e.replaceChildren(...fresh.childNodes);
}

function stateOf(m) {
  if (m.state === "down") return "down" + (m.heard_ms >= 1000 ? " for " + duration(m.heard_ms) : "");
  const alarm = last.overview.alarms.find(a => a.name !== "no-leader" && (a.node === m.id || a.peer === m.id));
  return alarm ? alarm.name : m.state;
}

function behind(m) {
  if (m.role === "leader" || m.state === "down" || m.lag_entries === undefined) return "";
  return m.lag_entries ? count.format(m.lag_entries) + " entries behind" : "up to date";
}

// truncate shortens a text to fit into a width in pixels.
function truncate(text, width) {
  const limit = Math.floor(width / 7.6);
  return text.length <= limit ? text : text.slice(0, limit - 1) + "…";
}

function node(m, x, y, w, h) {
  const bad = m.state === "down" || m.state === "corrupt";
  const line = (dy, kind, text, right) => make("svg:text", { class: kind, x: right ? x + w - 14 : x + 14, y: y + dy, "text-anchor": right ? "end" : "start" }, text);
  return make("svg:g", {},
    make("svg:rect", { class: "box " + m.role + (bad ? " down" : ""), x: x + 1, y: y + 1, width: w - 2, height: h - 2, rx: 6 }),
    line(26, "name", "Node " + m.id + (m.self ? " (this node)" : "")),
    line(26, "role " + m.role, m.role, true),
    line(50, "faint", truncate(m.client_addr || m.raft_addr, w - 28)),
    line(74, bad ? "bad" : stateOf(m) === "up" ? "" : "warn", stateOf(m)),
    line(74, "faint", behind(m), true));
}

// draw places the leader above the other members. On a narrow screen it stacks all members vertically.
function draw(s) {
  const width = Math.floor(byId("picture").clientWidth) || 640, h = 90;
  const top = s.members.find(m => m.role === "leader"), others = s.members.filter(m => m !== top);
  const perRow = Math.max(1, Math.min(others.length, Math.floor((width + 24) / 264)));
  const narrow = perRow === 1, indent = narrow && top ? 28 : 0;
  const w = narrow ? width - indent : Math.min(320, Math.floor((width + 24) / perRow) - 24);
  const rows = Math.ceil(others.length / perRow), gap = narrow ? 16 : 56;
  const shapes = [], y0 = top ? h + gap : 0;
  const topX = narrow ? 0 : Math.floor((width - w) / 2), topW = narrow ? width : w;
  others.forEach((m, i) => {
    const row = Math.floor(i / perRow), inRow = Math.min(perRow, others.length - row * perRow);
    const slot = width / inRow;
    const x = narrow ? indent : Math.floor(slot * (i % perRow) + (slot - w) / 2), y = y0 + row * (h + gap);
    const path = narrow ? `M12 ${h}V${y + h / 2}H${x}` : `M${topX + w / 2} ${h}V${y - gap / 2}H${x + w / 2}V${y}`;
    if (top) shapes.unshift(make("svg:path", { class: "link" + (m.state === "down" ? " down" : ""), d: path, fill: "none" }));
    shapes.push(node(m, x, y, w, h));
  });
  if (top) shapes.push(node(top, topX, 0, topW, h));
  const height = Math.max(h, y0 + rows * (h + gap) - (rows ? gap : 0) - (rows ? 0 : gap * !!top));
  const label = s.members.map(m => `Node ${m.id}: ${m.role}, ${stateOf(m)}`).join(". ");
  fill(byId("picture"), [make("svg:svg", { role: "img", "aria-label": label, viewBox: `0 0 ${width} ${height}`, height }, ...shapes)]);
}

// runs splits samples at their gaps, such as the times when the node was stopped or frozen.
function runs(points) {
  const all = [];
  points.forEach((p, i) => {
    if (i === 0 || p.at_ms - points[i - 1].at_ms > gapMax) all.push([]);
    all.at(-1).push(p);
  });
  return all;
}

// chart draws a series over the last `shown` milliseconds. A series is NaN where it has no value. One with a
// fixed top is best when it is high, so its lowest value is shown instead of its peak.
function chart(one, shown) {
  const newest = samples.at(-1), w = 300, h = 56;
  const points = samples.filter(p => !isNaN(one.of(p))), values = points.map(one.of);
  const peak = one.top ?? Math.max(0, ...values);
  const extreme = !values.length ? "" : one.top ? "low " + one.show(Math.min(...values)) : "peak " + one.show(peak);
  const x = p => (w - (newest.at_ms - p.at_ms) / shown * w).toFixed(1), y = p => (h - 1 - one.of(p) / (peak || 1) * (h - 4)).toFixed(1);
  const svg = make("svg:svg", { viewBox: `0 0 ${w} ${h}`, height: h, preserveAspectRatio: "none", "aria-hidden": "true" },
    make("svg:path", { class: "axis", d: `M0 ${h - .5}H${w}` }));
  if (samples.length > 1) {
    const line = run => "M" + run.map(p => x(p) + " " + y(p)).join("L"), area = run => line(run) + `V${h}H${x(run[0])}Z`;
    svg.append(make("svg:path", { class: "area", d: runs(points).map(area).join("") }), make("svg:path", { class: "curve", d: runs(points).map(line).join("") }));
  }
  return make("div", { class: "chart" }, make("h3", {}, one.title), make("p", {}, newest && newest === points.at(-1) ? one.show(one.of(newest)) : "–", make("small", {}, extreme)), svg);
}

function showCharts() {
  const recorded = samples.length ? samples.at(-1).at_ms - samples[0].at_ms : 0;
  const shown = Math.max(1, Math.ceil(recorded / spanMin)) * spanMin;
  change(byId("plots"), "Activity in the last " + duration(shown));
  change(byId("vitals"), "This node in the last " + duration(shown));
  fill(byId("vital-charts"), vitals.map(one => chart(one, shown)));
  fill(byId("charts"), series.map(one => chart(one, shown)));
}

const hitRate = (hits, misses) => hits + misses ? (100 * hits / (hits + misses)).toFixed(1) + " %" : "no lookups yet";
const counted = (n, noun) => count.format(n) + " " + noun + (n === 1 ? "" : "s");
const keyCount = s => s.keys.reduce((sum, db) => sum + db.keys, 0);

function verified(s) {
  if (s.members.length === 1) return "no peer";
  return s.cluster.checked_index ? count.format(s.cluster.checked_index) : "not yet";
}

function figures(s) {
  return [
    ["Uptime", duration(s.node.uptime_ms)],
    ["Build", s.node.version],
    ["Cluster version", s.cluster.version],
    ["Term", count.format(s.cluster.term)],
    ["Applied index", count.format(s.node.applied) + " of " + count.format(s.cluster.commit)],
    ["State verified up to index", verified(s)],
    ["Connected clients", count.format(s.clients.connected) + " of " + count.format(s.clients.max)],
    ["Blocked clients", count.format(s.clients.blocked)],
    ["Commands processed", count.format(s.clients.commands)],
    ["Keys", count.format(keyCount(s))],
    ["Data set size", size(s.memory.data) + (s.memory.max ? " of " + size(s.memory.max) : "")],
    ["Process memory", size(s.memory.process)],
    ["Keyspace hit rate", hitRate(s.clients.keyspace_hits, s.clients.keyspace_misses)],
    ["Internal row cache hits", hitRate(s.memory.cache_hits, s.memory.cache_misses)],
    ["Free disk space", size(s.disk.free), s.disk.free < s.disk.min_free && "bad"],
    ["State on disk", size(s.disk.state)],
    ["Log on disk", size(s.disk.log)],
    ["Last snapshot", s.snapshot.in_progress ? "in progress" : s.snapshot.at_ms ? duration(Math.max(0, Date.now() - s.snapshot.at_ms)) + " ago" + (s.snapshot.ok ? "" : ", last attempt failed") : "none yet", !s.snapshot.ok && "bad"],
  ];
}

// prose formats the evidence or remedy of an alarm. Commands are in backticks, and a halt numbers its choices.
function prose(text) {
  const marked = part => part.split("`").map((piece, i) => i % 2 ? make("code", {}, piece) : piece);
  const [first, ...choices] = text.split(/ (?=\(\d\) )/);
  return [...marked(first), ...choices.map(choice => make("span", { class: "choice" }, ...marked(choice)))];
}

const sentence = a => [...prose(a.text), a.detail ? " " + a.detail : ""];
const place = a => a.peer ? `, nodes ${a.node} and ${a.peer}` : a.node ? ", node " + a.node : "";

// alarmItem shows consequences, and further nodes with the same alarm, briefly, to keep the causes on the first screen.
function alarmItem(a, i, all) {
  const name = [make("code", {}, a.name), place(a)];
  if (a.consequence || all.slice(0, i).some(other => other.name === a.name)) {
    return make("li", { class: a.level + " minor" + (a.consequence ? " consequence" : ""), title: a.remedy.replaceAll("`", "") },
      make("b", {}, ...name), " since ", clock(a.since_ms), ". ", ...sentence(a));
  }
  return make("li", { class: a.level }, make("b", {}, a.level === "critical" ? "Critical" : "Warning", " since ", clock(a.since_ms), ", ", ago(a.since_ms), ". "),
    ...sentence(a), make("small", {}, ...name, ": ", ...prose(a.remedy)));
}

function showState(s) {
  const { alarms, silent } = s.overview, unready = s.node.not_ready, items = alarms.map(alarmItem);
  if (unready) items.push(make("li", { class: "critical minor" }, make("b", {}, "This node is not ready: "), unready.join("; ") + "."));
  if (silent.length) {
    items.push(make("li", { class: "warning minor" }, make("b", {}, `No report from ${silent.length > 1 ? "nodes" : "node"} ${silent.join(", ")}. `),
      "A node that is down, slow or on an older release cannot add its alarms and clients."));
  }
  const critical = unready || alarms.some(a => a.level === "critical");
  const title = critical ? "Critical problems" : items.length ? "Operational, with warnings" : "Healthy";
  change(byId("state"), title);
  byId("state").className = critical ? "bad" : items.length ? "warn" : "good";
  document.title = (alarms.length ? "(" + alarms.length + ") " : "") + "Redoubt: " + title;
  fill(byId("alarms"), items.length ? items : [make("li", { class: "calm" }, `Node ${s.cluster.leader} is the leader. ${s.sharding ? "This shard" : "The cluster"} has ${counted(s.members.length, "node")}.`)]);
}

const brief = text => truncate(formatCommand([text]), 300);
const callOf = c => [c.command.split(" ").map(brief).join(" "), c.key ? make("small", {}, " " + brief(c.key)) : ""];

function clientsOf(shape) {
  const [c, ...others] = shape.clients ?? [];
  if (!c) return make("td");
  const about = c => `user ${brief(c.user)}, ${counted(c.connections, "connection")}, node ${c.node}`;
  const who = c => c.host + (c.name ? " " + brief(c.name) : "");
  return make("td", { class: "addr", title: shape.clients.map(c => who(c) + ": " + about(c)).join("\n") },
    make("span", {}, who(c), " ", make("small", {}, about(c), others.length ? "; also " + others.map(who).join(", ") : "")));
}

function showCostliest({ running, costliest }) {
  fill(byId("running"), running ? [make("b", {}, `Running for ${formatMicros(running.age_ms * 1000)} on node ${running.node}: `), ...callOf(running)] : []);
  rows("costliest", costliest.map(c => [make("th", { scope: "row" }, ...callOf(c)), clientsOf(c), cell(percent(100 * c.share), c.share >= .5 ? "n warn" : "n"),
    cell(count.format(c.queued), c.queued ? "n warn" : "n"), cell(count.format(c.dropped), c.dropped ? "n bad" : "n")]), "None");
}

// eventItem repeats the sentence of a cleared alarm, which is shown nowhere else.
function eventItem(e) {
  const a = e.alarm, item = (kind, ...text) => make("li", { class: kind }, clock(e.at_ms), ...text);
  switch (e.kind) {
    case "started": return item("", `Node ${e.node} started`);
    case "elected": return item("", `Node ${e.node} was elected for term ${e.term}`);
    case "raised": return item(a.level, make("b", {}, a.name), place(a), ": raised as ", a.level);
    default: return item("", a.name, place(a), ": cleared after ", duration(e.lasted_ms), make("small", {}, ...sentence(a)));
  }
}

function show(s) {
  byId("main").classList.remove("old");
  change(byId("where"), "Node " + s.node.id + ", cluster " + s.cluster.id);
  showState(s);
  change(byId("costly"), `Costliest commands ${s.sharding ? "in this shard" : "on all nodes"}, last 30 s`);
  showCostliest(s.overview);
  fill(byId("events"), s.overview.events.length ? s.overview.events.map(eventItem) : [make("li", { class: "calm" }, "None")]);
  change(byId("summary"), counted(keyCount(s), "key") + " in " + size(s.memory.data) + (s.sharding ? " in this shard." : "."));
  draw(s);
  rows("members", s.members.map(m => [head(m.id + (m.self ? " (this node)" : "")), cell(m.role), cell(stateOf(m), stateOf(m) === "up" ? "" : "bad"),
    cell(m.client_addr, "addr"), cell(m.raft_addr, "addr"), cell(m.lag_entries === undefined ? "" : count.format(m.lag_entries), "n")]), "No known members");
  showCharts();
  terms("list", figures(s));
  showFollowing(s.following);
  showArchive(s.archive);
  showShards(s.sharding);
  showTimes(s);
  rows("databases", s.keys.map(k => [head(k.db), cell(count.format(k.keys), "n"), cell(count.format(k.expires), "n"),
    cell(size(k.bytes) + (k.max ? " of " + size(k.max) : ""), "n"), cell(k.policy), cell(count.format(k.hits), "n"),
    cell(count.format(k.misses), "n"), cell(count.format(k.evicted), "n")]), "No keys");
}

// terms fills a list of figures. Each has a name, a value, and optionally the class of the value.
const terms = (id, list) => fill(byId(id), list.map(([name, value, kind]) => make("div", {}, make("dt", {}, name), make("dd", kind ? { class: kind } : {}, value))));

function showFollowing(f) {
  byId("following-part").hidden = !f;
  if (!f) return;
  terms("follow-list", [
    ["Source", f.source],
    ["State", f.state + (f.node ? ", connected through node " + f.node : ""), f.problem && "bad"],
    ["Full sync", count.format(f.loaded_keys) + " keys" + (f.state === "loading" ? ", " + size(f.loaded_bytes) + (f.total_bytes ? " of " + size(f.total_bytes) : " so far") : "")],
    ["Replication lag", f.behind_bytes < 0 ? "unknown" : size(f.behind_bytes) + ", " + (f.lag_ms ? formatMicros(f.lag_ms * 1000) : "0 ms")],
    ["Replication offset", count.format(f.offset)],
    ["Skipped", count.format(f.left_out)],
  ]);
  rows("left-out", f.left_out_named.map(what => [cell(what, "words")]), "None");
}

const archiveClasses = { shipping: "good", incomplete: "warn", waiting: "bad", refused: "bad", failing: "bad" };

function showArchive(a) {
  byId("archive-part").hidden = !a;
  if (!a) return;
  terms("archive-list", [
    ["Location", a.location],
    ["This node", a.state, archiveClasses[a.state]],
    ["Archived up to index", count.format(a.index)],
    ["Oldest unarchived write", a.lag_ms ? duration(a.lag_ms) + " ago" : "none"],
    ["Waiting to be archived", size(a.pending_bytes)],
    ["Last base snapshot", a.base_at_ms ? ago(a.base_at_ms) : "none yet"],
    ["Oldest restorable time", a.oldest_at_ms ? ago(a.oldest_at_ms) : "none yet", a.shortened && "warn"],
    ["Size", size(a.bytes) + (a.max_bytes ? " of " + size(a.max_bytes) : "") + " in " + count.format(a.objects) + " objects"],
    ["Encrypted", a.encrypted ? "yes" : "no"],
    ["Shipped by", a.shipping_node ? "node " + a.shipping_node : "no node", !a.shipping_node && "bad"],
  ]);
}

function showShards(all) {
  byId("shards-part").hidden = !all;
  if (!all) return;
  change(byId("move"), all.activity);
  change(byId("spread"), all.spread ? "Only these keys are spread: database " + all.spread + ". All others stay at shard 1, even if it has no slots." : "");
  rows("shard-list", all.shards.map(s => [head(s.id + (s.id === all.self ? " (this shard)" : "")),
    s.full && s.state === "ok" ? cell("full", "warn") : cell(s.state, ["down", "suspended", "halted"].includes(s.state) ? "bad" : ""),
    cell(s.leader?.address || s.leader?.tls_address || "", "addr"),
    cell(count.format(s.slot_count), "n"), cell(truncate(s.slots.replaceAll(",", ", "), 600), "words"), cell(count.format(s.keys), "n"),
    cell(size(s.bytes) + (s.maxmemory ? " of " + size(s.maxmemory) : ""), "n"), cell(count.format(s.writes_per_sec), "n")]), "None");
}

const cell = (value, kind) => make("td", kind ? { class: kind } : {}, value);
const head = value => make("th", { scope: "row" }, value);

// rows fills the body of a table, or shows emptyText if there are no rows. Each cell carries the name of its column,
// which the layout for narrow screens displays.
function rows(id, list, emptyText) {
  const columns = [...byId(id).parentElement.tHead.rows[0].cells];
  for (const cells of list) cells.forEach((c, i) => c.setAttribute("data-label", columns[i].textContent));
  fill(byId(id), list.length ? list.map(cells => make("tr", {}, ...cells)) : [make("tr", {}, make("td", { colspan: columns.length }, emptyText))]);
}

function showTimes(s) {
  const measured = us => cell(us === undefined ? "not measured" : formatMicros(us), "n");
  rows("commands", s.commands.map(c => [head(c.name.replace("|", " ").toUpperCase()), cell(count.format(c.calls), "n"),
    cell(count.format(c.failed), c.failed ? "n bad" : "n"), measured(c.p50_us), measured(c.p99_us),
    cell(count.format(c.rejected), c.rejected ? "n bad" : "n")]), "None yet");
  byId("slow-part").hidden = !s.slow;
  if (s.slow) {
    change(byId("slow-above"), s.slow.above_us < 0 ? "The slow log is disabled: slowlog-log-slower-than is negative." : "Commands that took " + formatMicros(s.slow.above_us) + " or more. SLOWLOG GET lists older entries.");
    rows("slow-calls", s.slow.calls.map(c => [cell(ago(c.at_ms)), cell(formatMicros(c.took_us), "n"), cell(formatCommand(c.args), "words"), cell(c.name ? c.addr + ", " + formatCommand([c.name]) : c.addr, "addr")]), "None");
  }
  rows("made", s.snapshots.map(m => [cell(ago(m.at_ms)), m.ok ? cell("succeeded") : cell("failed", "bad"), cell(m.took_ms ? formatMicros(m.took_ms * 1000) : "under 1 ms", "n"),
    cell(m.bytes ? size(m.bytes) : "", "n"), cell(m.index ? count.format(m.index) : "", "n")]), "None yet");
}

function lost(reason) {
  byId("main").classList.add("old");
  change(byId("state"), "This node is not responding");
  byId("state").className = "bad";
  fill(byId("alarms"), [make("li", { class: "critical" }, make("b", {}, "Critical. "), reason + " The data on this page is stale.")]);
  document.title = "(1) Redoubt: not responding";
}

async function load(path) {
  const answer = await fetch(location.origin + path, { cache: "no-store", signal: AbortSignal.timeout(5000) });
  if (!answer.ok) throw new Error("The node responded with status " + answer.status + ".");
  return answer.json();
}

async function update() {
  clearTimeout(timer);
  try {
    const after = samples.at(-1)?.at_ms ?? 0;
    const [status, fresh] = await Promise.all([load("/status.json"), load("/history.json?after=" + after)]);
    last = status;
    // A click on the button can start a second update, which may have added these samples already.
    const all = samples.filter(p => p.at_ms <= after).concat(fresh);
    samples = all.filter(p => p.at_ms >= all.at(-1).at_ms - span);
    show(last);
  } catch (e) {
    lost(e.message.startsWith("The node responded") ? e.message : "The node is unreachable.");
  }
  if (!paused) timer = setTimeout(update, pollInterval);
}

byId("pause").addEventListener("click", () => {
  paused = !paused;
  byId("pause").setAttribute("aria-pressed", paused);
  clearTimeout(timer);
  if (!paused) update();
});
new ResizeObserver(() => { if (last) draw(last); }).observe(byId("main"));
update();
