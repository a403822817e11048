// The health, the metadata nodes, the frontends and the maintenance jobs of the cluster.

import { get } from "./api.js";
import { Table, definitions, failure, h, loadInto, repeat } from "./dom.js";
import { bytes, count, duration, time } from "./format.js";
import { noticeCard } from "./notices.js";

const REFRESH_INTERVAL = 2_000;

export async function cluster({ main, signal }) {
  const problem = h("div");
  const health = h("div", null, h("p", { class: "waiting" }, "Loading…"));
  const nodes = new Table("Metadata nodes", nodeColumns(), (node) => node.node);
  const jobs = new Table("Maintenance", jobColumns(), (job) => job.job, "No maintenance jobs.");
  const frontends = new Table("Frontends", frontendColumns(), (frontend) => frontend.position, "No frontend serves Kafka clients.");
  const sizes = h("div");
  const below = h("div", { hidden: true }, sizes, h("h2", null, "Metadata nodes"), nodes.element, h("h2", null, "Frontends with a Kafka port"), frontends.element, h("h2", null, "Maintenance"), jobs.element);
  main.append(problem, health, below);
  await repeat(REFRESH_INTERVAL, signal, async () => {
    const status = await get(["cluster"], null, signal);
    const maintenance = await loadInto(jobs.element, get(["cluster", "maintenance"], null, signal));
    const listed = await loadInto(frontends.element, get(["cluster", "frontends"], null, signal));
    if (listed) frontends.update(listed.frontends.map((frontend, position) => ({ ...frontend, position })));
    showHealth(health, status);
    const { metadata } = status;
    sizes.replaceChildren(definitions([
      ["Topics", count(metadata.topics)],
      ["Partitions", count(metadata.partitions)],
      ["Segments", count(metadata.segments)],
      ["Slices", count(metadata.slices)],
      ["Log time", time(metadata.log_time)],
      ["Cluster", h("span", { class: "mono" }, metadata.cluster ?? "not started")],
      ["Incarnation", metadata.incarnation ?? "–"],
      ["Object store", h("span", { class: "mono" }, status.object_store)],
      ["Frontend", status.frontend_version],
    ].map(([name, value]) => [name, value instanceof Node ? value : String(value)])));
    nodes.update(metadata.nodes.map((node) => ({ ...node, isLeader: node.node === metadata.leader })));
    if (maintenance) jobs.update(maintenance.jobs.map((job) => ({ ...job, now: maintenance.log_time })));
    below.hidden = false;
  }, (error) => {
    health.querySelector(".waiting")?.remove();
    problem.replaceChildren(...(error ? [failure(error)] : []));
  });
}

/** Shows the reasons why the cluster is unhealthy, and the notices for its operator. */
function showHealth(health, { reasons, notices = [] }) {
  const text = [...reasons, "", ...notices].join("\n");
  if (health.dataset.shown === text && health.hasChildNodes()) return;
  health.dataset.shown = text;
  const list = h("ul", null, reasons.map((reason) => h("li", null, reason)));
  const healthy = h("p", { class: "health well" }, "✓ The cluster is healthy.");
  const unhealthy = h("div", { class: "health ill" }, h("p", null, "⚠ The cluster is unhealthy:"), list);
  health.replaceChildren(h("div", { role: "status" }, reasons.length === 0 ? healthy : unhealthy, ...notices.map(noticeCard)));
}

function nodeColumns() {
  const lastContact = ({ isLeader, last_heard_millis: millis }) => {
    if (isLeader) return "leader";
    return millis === null || millis === undefined ? "–" : `${duration(millis)} ago`;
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
    { title: "Job", head: true, cell: (job) => String(job.job).replaceAll("_", " ") },
    { title: "Last finished", cell: (job) => (job.last_success === null ? "never" : ago(job, job.last_success)) },
    { title: "Due", cell: (job) => (job.due_since === null ? "no" : `since ${ago(job, job.due_since).replace(" ago", "")}`) },
    { title: "Backlog", number: true, cell: (job) => count(job.backlog) },
    { title: "Progress", number: true, cell: (job) => (job.progress_percent === null ? "–" : `${job.progress_percent} %`) },
    { title: "Worker", mono: true, cell: (job) => job.worker ?? "–" },
  ];
}
