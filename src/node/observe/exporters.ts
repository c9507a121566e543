/** Hands the metrics to Prometheus and to OpenTelemetry. */
import type { BatchObservableCallback, MeterProvider, Observable } from "@opentelemetry/api";
import { type Metric, METRICS, type Sample } from "./metrics.ts";

type Collected = ReadonlyMap<Metric, readonly Sample[]>;

/** Where all copies of `@opentelemetry/api` in a process keep what the application has registered. */
const OPEN_TELEMETRY = Symbol.for("opentelemetry.js.api.1");

const INSTRUMENTS = {
  gauge: "createObservableGauge",
  counter: "createObservableCounter",
  // Exporters for Prometheus would append `_total` to the name of a counter that only rises.
  histogram: "createObservableUpDownCounter",
} as const;

/** Uses a registry of its own, so that the application's metrics and other nodes of the process are not touched. */
export async function prometheusResponse(collected: Collected): Promise<Response> {
  const { Registry } = await (await import("../../lib/runtime/packages/prometheus.ts")).loadPrometheus();
  const registry = new Registry();
  for (const [{ name, help, type }, samples] of collected) {
    const values = samples.map(({ name, labels, value }) => ({ metricName: name, labels, value }));
    // The library's own histograms cannot take values that are already counted.
    registry.registerMetric({ name, get: () => Promise.resolve({ name, help, type, values }) } as never);
  }
  return new Response(await registry.metrics(), { headers: { "content-type": registry.contentType } });
}

/**
 * Reports to the application's meter provider, if it has registered one, until `collect` returns null. OpenTelemetry has no
 * observable histograms, so each is three counters, as in the Prometheus format.
 */
export function reportToOpenTelemetry(nodeId: string, collect: () => Collected | null): void {
  const meter = (globalThis as { [OPEN_TELEMETRY]?: { metrics?: MeterProvider } })[OPEN_TELEMETRY]?.metrics
    ?.getMeter("flotilla");
  if (meter === undefined) return;
  const instruments = new Map<string, Observable>();
  for (
    const { name, type, help: description } of METRICS.filter(({ name }) => name.startsWith("flotilla_"))
  ) {
    for (
      const each of type === "histogram"
        ? ["_bucket", "_sum", "_count"].map((suffix) => name + suffix)
        : [name]
    ) {
      instruments.set(
        each,
        meter[INSTRUMENTS[type]](each, { description }),
      );
    }
  }
  const observe: BatchObservableCallback = (result) => {
    const collected = collect();
    if (collected === null) return meter.removeBatchObservableCallback(observe, [...instruments.values()]);
    for (const { name, labels, value } of [...collected.values()].flat()) {
      const instrument = instruments.get(name);
      if (instrument !== undefined) result.observe(instrument, value, { ...labels, node: nodeId });
    }
  };
  meter.addBatchObservableCallback(observe, [...instruments.values()]);
}
