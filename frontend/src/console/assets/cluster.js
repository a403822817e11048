// The health, the requests, the metadata nodes, the frontends and the maintenance jobs of the cluster.

import { get } from "./api.js";
import { Table, definitions, h, loadInto, repeat } from "./dom.js";
import { bytes, count, duration, time } from "./format.js";
import { readHealth } from "./notices.js";
import { flagIf } from "./values/words.js";
import { Activity } from "./views/activity.js";
import { staleFailure } from "./views/refresh.js";

const REFRESH_INTERVAL = 2_000;
// After this time, the leader reports a node as unreachable.
const SILENCE_MAX = 5_000;

export async function cluster({ main, signal }) {
  const problem = h("div");
  const health = h("div", null, h("p", { class: "waiting" }, "Loading…"));
  const nodes = new Table("Metadata nodes", nodeColumns(), (node) => node.node);
  const jobs = new Table("Maintenance", jobColumns(), (job) => job.job, "No maintenance tasks.");
  const frontends = new Table("Frontends", frontendColumns(), (frontend) => frontend.position, "No frontend serves Kafka clients.");
  const sizes = h("div");
  const activity = new Activity();
  const requests = [h("h2", null, "Requests"), h("div", { class: "vitals" }, activity.charts), activity.requests];
  const below = h("div", { hidden: true }, sizes, requests, h("h2", null, "Metadata nodes"), nodes.element, h("h2", null, "Frontends with a Kafka port"), frontends.element, h("h2", null, "Maintenance"), jobs.element);
  main.append(problem, health, below);
  const loadLists = async () => {
    const maintenance = await loadInto(jobs.element, get(["cluster", "maintenance"], null, signal));
    if (maintenance) jobs.update(maintenance.jobs.map((job) => ({ ...job, now: maintenance.log_time })));
    const listed = await loadInto(frontends.element, get(["cluster", "frontends"], null, signal));
    if (listed) frontends.update(listed.frontends.map((frontend, position) => ({ ...frontend, position })));
  };
  let loading = null;
  let updated = 0;
  await repeat(REFRESH_INTERVAL, signal, async () => {
    const status = await readHealth(health, signal);
    // A slow list must not delay the next reading of the health.
    loading ??= loadLists().finally(() => (loading = null));
    const { metadata } = status;
    sizes.replaceChildren(definitions([
      ["Topics", count(metadata.topics)],
      ["Partitions", count(metadata.partitions)],
      ["Segments", count(metadata.segments), "Objects with records"],
      ["Slices", count(metadata.slices), "Parts of segments, indexed in memory"],
      ["Log time", time(metadata.log_time), "The time of the last change"],
      ["Cluster id", h("span", { class: "mono" }, metadata.cluster ?? "not started")],
      ["Object store", h("span", { class: "mono" }, status.object_store)],
      ["Version of this frontend", status.frontend_version],
    ]));
    nodes.update(metadata.nodes.map((node) => ({ ...node, isLeader: node.node === metadata.leader })));
    below.hidden = false;
    updated = Date.now();
    if (metadata.leader === null) activity.explain("Not available without a leader.");
    else activity.update(signal);
  }, (error) => {
    if (error) health.replaceChildren();
    if (error) activity.explain("Not available at present.");
    problem.replaceChildren(...(error ? [staleFailure(error, updated)] : []));
  });
}

function nodeColumns() {
  const lastContact = ({ isLeader, last_heard_millis: millis }) => {
    if (isLeader) return "–";
    return millis === null || millis === undefined ? "–" : flagIf(millis >= SILENCE_MAX, `${duration(millis)} ago`);
  };
  return [
    { title: "Node", head: true, mono: true, cell: (node) => String(node.node) },
    { title: "Address", mono: true, cell: (node) => node.address },
    { title: "Role", cell: (node) => (node.isLeader ? "leader" : node.role) },
    { title: "Last contact", cell: lastContact },
    { title: "Disk", cell: ({ disk }) => (disk ? `${bytes(disk.used_bytes)} of ${bytes(disk.total_bytes)} used, ${bytes(disk.free_bytes)} free` : "–") },
    { title: "Replicated log index", number: true, cell: (node) => count(node.matched) },
  ];
}

function frontendColumns() {
  return [
    { title: "Address", head: true, mono: true, cell: (frontend) => frontend.address },
    { title: "Zone", cell: (frontend) => frontend.zone ?? "–" },
    { title: "Load", number: true, cell: ({ load_percent: load }) => (load === null ? "–" : `${load} %`) },
  ];
}

function jobColumns() {
  const ago = (job, at) => (at === null || at === undefined ? "–" : `${duration(Math.max(0, job.now - at))} ago`);
  return [
    { title: "Task", head: true, cell: (job) => String(job.job).replaceAll("_", " ") },
    { title: "Last finished", cell: (job) => (job.last_success === null ? "never" : ago(job, job.last_success)) },
    { title: "Due", cell: (job) => (job.due_since === null ? "no" : `for ${ago(job, job.due_since).replace(" ago", "")}`) },
    { title: "Backlog", number: true, cell: (job) => count(job.backlog) },
    { title: "Progress", number: true, cell: (job) => (job.progress_percent === null ? "–" : `${job.progress_percent} %`) },
    { title: "Worker", mono: true, cell: (job) => job.worker ?? "–" },
  ];
}
