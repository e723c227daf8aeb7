import Admin
import ClusterConfiguration
import EventLoops
import Gateway
import HTTP
import HTTPClient
import Logging
import NodeKit
import NodeSettings

extension SpanExporter {
    /// Starts to export the spans of all shards, or returns nil if the node exports none.
    static func start(_ setup: any NodeStart, _ probes: [ShardProbe]) -> SpanExporter? {
        let section = setup.configuration.openTelemetry
        let logger = setup.logger
        guard let export = section.export, let url = HTTPURL(export.url.text), let shard = probes.first?.shard else {
            return nil
        }
        var settings = Settings()
        settings.headers = export.headers.map { (name: $0.key, value: $0.value.text) }
        settings.resource = export.resource.merging(
            ["service.name": "vencejo", "service.version": BuildInfo.version, "service.instance.id": setup.own.id]
        ) { given, _ in given }
        settings.timeout = export.timeout
        settings.delay = export.delay
        settings.queueSize = export.queueSize
        settings.batchSize = export.batchSize
        settings.spansPerSecond = section.spansPerSecond
        let warn: @Sendable (String) -> Void = { logger.warning("cannot export spans to \(url.origin): \($0)") }
        do {
            var options = setup.configuration.httpClientOptions
            options.caFile = export.certificate ?? options.caFile
            options.refusal = { [isolation = setup.isolation] in isolation.refusal }
            let exporter = try SpanExporter(url, settings, options: options, on: shard, warn: warn)
            for probe in probes { probe.exportSpans(to: exporter, ratio: export.ratio) }
            logger.notice("spans are exported to \(url.origin)")
            return exporter
        } catch {
            warn("\(error)")
            return nil
        }
    }

    package static var metrics: [Metric<Counts>] {
        [
            Metric("spans_exported_total", .counter, "Spans that the collector has accepted.") { $0.exported },
            Metric(
                "spans_dropped_total",
                .counter,
                "Spans lost to max_spans_per_second (rate), a full buffer (queue) or failed requests (collector).",
                by: "reason"
            ) { [("rate", $0.overRate), ("queue", $0.overQueue), ("collector", $0.failed)] },
        ]
    }
}
