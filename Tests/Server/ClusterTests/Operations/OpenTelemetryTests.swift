import ClusterConfiguration
import Primitives
import TestKit
import Testing
import Tracing

@testable import vencejo

@Suite struct TraceContextTests {
    private static let valid = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"

    private func bytes(_ text: String) -> ArraySlice<UInt8> { ArraySlice(text.utf8) }

    @Test("a traceparent is valid as W3C Trace Context says, and later versions are read as the first")
    func traceparents() {
        let valid = TraceContextTests.valid
        let zeros = String(repeating: "0", count: 16)
        let rest = String(valid.dropFirst(2))
        for text in [valid, "01\(rest)", "01\(rest)-more"] { #expect(TraceParent(bytes(text))?.text == valid) }
        for text in [
            "", valid.uppercased(), "\(valid)-more", "01\(rest)x", "ff\(rest)", "-\(valid)", "\(valid.dropLast())g",
            "00-\(zeros)\(zeros)-00f067aa0ba902b7-01", "\(valid.prefix(36))\(zeros)-01",
        ] {
            #expect(TraceParent(bytes(text)) == nil, "\(text)")
        }
        let ratios: [Double?] = [nil, 0, 0.63, 0.64, 1]
        let sampled = ratios.map { TraceParent(bytes(valid))?.isSampled(ratio: $0) }
        #expect(sampled == [true, false, false, true, true])
    }

    @Test("headers are added after the tags of a message, unless it has them or they do not fit")
    func adding() {
        func added(to tags: String, id: String = "7", limit: Int = 1 << 20) -> String {
            let trace = TraceTags(parent: bytes(TraceContextTests.valid), state: bytes("a=b"), id: bytes(id))
            return String(decoding: trace.added(to: bytes(tags), limit: limit), as: UTF8.self)
        }
        let context = #""traceparent":"\#(TraceContextTests.valid)","tracestate":"a=b""#
        #expect(added(to: "{\t \t}", id: "a\r\nb") == "{\t \t\(context)}")
        #expect(added(to: #"{"traceparent":"x"}"#, id: "\"") == #"{"traceparent":"x","correlation_id":"\""}"#)
        #expect(added(to: "", limit: 100) == "")
        let full = "{" + (0..<511).map { #""\#($0)":"""# }.joined(separator: ",") + "}"
        #expect(added(to: full) == full)
    }

    @Test("the OTEL_ variables only count once the setting is on, and one for traces overrules the general one")
    func variables() throws {
        func export(_ variables: [String: String], isOn: Bool = true) throws -> ClusterConfiguration.SpanExport? {
            let text = #"node = [{ id = "a", data_dir = "d" }]"# + "\nopentelemetry.enabled = \(isOn)"
            let environment = variables.merging(["OTEL_EXPORTER_OTLP_ENDPOINT": "http://127.0.0.1:1/"]) { $1 }
            return try ClusterConfiguration.load(text: text, path: "c", environment: environment).openTelemetry.export
        }
        let grpc = ["OTEL_EXPORTER_OTLP_PROTOCOL": "grpc"]
        #expect(try export(grpc, isOn: false) == nil)
        #expect(try export(["OTEL_SDK_DISABLED": "TRUE"]) == nil)
        #expect(try export(grpc) != nil)
        #expect(try export(["OTEL_TRACES_SAMPLER": ""])?.url.text == "http://127.0.0.1:1/v1/traces")
        let given = try export([
            "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT": "http://127.0.0.1:2/t", "OTEL_RESOURCE_ATTRIBUTES": "a = b%2C=, c=%",
            "OTEL_TRACES_SAMPLER": "traceidratio", "OTEL_TRACES_SAMPLER_ARG": "0.25",
        ])
        #expect(given?.url.text == "http://127.0.0.1:2/t")
        #expect(given?.resource == ["a": "b,=", "c": "%"])
        #expect(given?.ratio == 0.25)
    }
}

extension RealProcesses {
    @Suite(.enabled(if: Python.has("opentelemetry.proto, opentelemetry.sdk, pusher, websockets"), "needs Python"))
    struct OpenTelemetryTests {
        @Test("a trace reaches subscribers, hooks, webhooks and the collector in every mode, which may also hang")
        func drill() async throws {
            let result = try await Python.run("Operations/traces.py", [try Executable.vencejo()], within: 300)
            #expect(result.lines.last == "passed", "\(result.lines.suffix(40).joined(separator: "\n"))")
        }
    }
}
