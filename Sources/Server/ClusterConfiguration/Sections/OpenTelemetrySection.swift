import HTTP
import Primitives

extension ClusterConfiguration {
    /// `[opentelemetry]`, and the `OTEL_` variables.
    package struct OpenTelemetry: Sendable, Equatable {
        package var isEnabled = false
        package var spansPerSecond = 1000
        /// Nil if the node exports no spans.
        package private(set) var export: SpanExport?
        /// Platforms set the variables for all their programs, so those that are of no use here are only ignored.
        private(set) var warnings: [String] = []

        package init() {}

        mutating func readVariables(_ environment: [String: String]) {
            let given = environment.filter { !$0.value.isEmpty }
            guard isEnabled, given["OTEL_SDK_DISABLED"]?.lowercased() != "true",
                given["OTEL_TRACES_EXPORTER"]?.lowercased() != "none"
            else { return }
            var variables = OTELVariables(given: given)
            export = variables.read()
            warnings = variables.warnings
        }
    }

    package struct SpanExport: Sendable, Equatable {
        /// A valid URL, which may contain a password.
        package let url: Secret
        package let headers: [String: Secret]
        package let resource: [String: String]
        /// A file with further CAs for the collector.
        package let certificate: String?
        /// The share of all traces that is sampled. With nil, each publisher decides.
        package let ratio: Double?
        package let timeout: Interval
        package let delay: Interval
        package let queueSize: Int
        package let batchSize: Int
    }
}

extension ClusterConfiguration.OpenTelemetry {
    static let settings: [Setting<Self>] = [
        .boolean(
            "enabled",
            \.isEnabled,
            """
            Keeps the `traceparent`, `tracestate` and `X-Request-ID` of a publish with its message, and exports \
            spans as the `OTEL_` variables say.
            """
        ),
        .integer(
            "max_spans_per_second",
            \.spansPerSecond,
            1...1_000_000,
            "Spans that each node exports per second. Further ones are dropped, however many publishers sample."
        ),
    ]
}

/// Reads the variables that OpenTelemetry's SDKs have in common.
private struct OTELVariables {
    let given: [String: String]
    private(set) var warnings: [String] = []

    mutating func read() -> ClusterConfiguration.SpanExport? {
        _ = choice(name(of: "PROTOCOL"), ["http/protobuf"], hint: ", which collectors accept on port 4318")
        _ = choice("OTEL_TRACES_EXPORTER", ["otlp"], hint: " or none")
        for name in ["CLIENT_CERTIFICATE", "CLIENT_KEY"].map(name(of:)) where given[name] != nil {
            ignore(name, "client certificates are not supported")
        }
        guard let url = url() else { return nil }
        var resource = pairs("OTEL_RESOURCE_ATTRIBUTES")
        if let service = given["OTEL_SERVICE_NAME"] { resource["service.name"] = service }
        let queueSize = number("OTEL_BSP_MAX_QUEUE_SIZE", 1...1_000_000) ?? 2048
        return ClusterConfiguration.SpanExport(
            url: Secret(url),
            headers: pairs(name(of: "HEADERS")).mapValues(Secret.init),
            resource: resource,
            certificate: given[name(of: "CERTIFICATE")],
            ratio: ratio(),
            timeout: .milliseconds(UInt64(number(name(of: "TIMEOUT"), 1...600_000) ?? 10_000)),
            delay: .milliseconds(UInt64(number("OTEL_BSP_SCHEDULE_DELAY", 0...600_000) ?? 5000)),
            queueSize: queueSize,
            batchSize: min(queueSize, number("OTEL_BSP_MAX_EXPORT_BATCH_SIZE", 1...1_000_000) ?? 512)
        )
    }

    /// The variable for traces overrules the one for all signals.
    private func name(of option: String) -> String {
        let specific = "OTEL_EXPORTER_OTLP_TRACES_" + option
        return given[specific] != nil ? specific : "OTEL_EXPORTER_OTLP_" + option
    }

    private mutating func ignore(_ name: String, _ reason: String) { warnings.append("\(name) is ignored: \(reason)") }

    private mutating func url() -> String? {
        let name = name(of: "ENDPOINT")
        var url = given[name] ?? "http://localhost:4318"
        guard HTTPURL(url) != nil else {
            ignore(name, "it must be an http:// or https:// URL, so no spans are exported")
            return nil
        }
        if name == "OTEL_EXPORTER_OTLP_ENDPOINT" { url += url.hasSuffix("/") ? "v1/traces" : "/v1/traces" }
        return url
    }

    /// Every span has a parent, so the samplers that follow it are all alike.
    private mutating func ratio() -> Double? {
        let samplers = ["always_on", "always_off", "traceidratio"]
        switch choice("OTEL_TRACES_SAMPLER", samplers + samplers.map { "parentbased_" + $0 }) {
        case "always_on": return 1
        case "always_off": return 0
        case "traceidratio": return number("OTEL_TRACES_SAMPLER_ARG", 0.0...1.0) ?? 1
        default: return nil
        }
    }

    private mutating func choice(_ name: String, _ allowed: [String], hint: String = "") -> String? {
        guard let text = given[name]?.lowercased() else { return nil }
        if !allowed.contains(text) {
            ignore(name, "it must be " + allowed.joined(separator: " or ") + hint)
        }
        return text
    }

    private mutating func number<Value: LosslessStringConvertible>(_ name: String, _ range: ClosedRange<Value>)
        -> Value?
    {
        guard let text = given[name] else { return nil }
        if let value = Value(text), range.contains(value) { return value }
        ignore(name, "it must be a number from \(range.lowerBound) to \(range.upperBound)")
        return nil
    }

    /// Reads `name=value,…` with percent-encoded values, which may be secret.
    private mutating func pairs(_ name: String) -> [String: String] {
        var pairs: [String: String] = [:]
        for pair in (given[name] ?? "").split(separator: ",") {
            let parts = pair.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false).map(decoded)
            if parts.count == 2, !parts[0].isEmpty {
                pairs[parts[0]] = parts[1]
            } else if parts != [""] {
                ignore(name, "it must have the form name=value,name=value")
                return [:]
            }
        }
        return pairs
    }

    private func decoded(_ text: Substring) -> String {
        var (rest, bytes) = (Array(text.drop(while: \.isWhitespace).utf8)[...], [UInt8]())
        while rest.last == UInt8(ascii: " ") { rest.removeLast() }
        while let byte = rest.popFirst() {
            let escaped = byte == UInt8(ascii: "%") ? Hex.decode(Array(rest.prefix(2)))?.first : nil
            bytes.append(escaped ?? byte)
            if escaped != nil { rest.removeFirst(2) }
        }
        return String(decoding: bytes, as: UTF8.self)
    }
}
