import Primitives
import Tracing

/// A validated request to one of the routes that say who, where and why.
package enum DiagnosticQuery: Sendable {
    /// - Parameter logs: the node also writes the records to its log.
    case trace(id: String, TraceFilter, logs: Bool, stops: Bool)
    case rooms(RoomList.Order, limit: Int, RoomPattern?)
    case events(EventList.Filter)
    case settings
    case namespace(room: String)

    struct Invalid: Error { let reason: String }

    package static let limitMax = 10_000

    /// The parameters of each path.
    static let routes = [
        "/trace": ["id", "room", "user", "message", "problems", "log", "stop"], "/rooms": ["sort", "limit", "match"],
        "/events": ["kind", "since", "limit"], "/settings": [], "/namespace": ["room"],
    ]

    init(path: String, _ parameters: [String: String]) throws(Invalid) {
        let known = DiagnosticQuery.routes[path] ?? []
        if let unknown = parameters.keys.sorted().first(where: { !known.contains($0) }) {
            let choice = known.isEmpty ? "none" : known.joined(separator: ", ")
            throw Invalid(reason: "unknown parameter \"\(unknown)\": \(path) takes \(choice)")
        }
        func text(_ name: String) -> String? { parameters[name].flatMap { $0.isEmpty ? nil : $0 } }
        func value<Value>(_ name: String, _ form: String, _ parse: (String) -> Value?) throws(Invalid) -> Value? {
            guard let text = parameters[name] else { return nil }
            guard let value = parse(text.lowercased()) else { throw Invalid(reason: "\(name) must be \(form)") }
            return value
        }
        func flag(_ name: String) throws(Invalid) -> Bool {
            try value(name, "true or false") { Bool($0) ?? ["": true, "1": true, "0": false][$0] } ?? false
        }
        let limit = try value("limit", "1 to \(DiagnosticQuery.limitMax)") { text in
            Int(text).flatMap { (1...DiagnosticQuery.limitMax).contains($0) ? $0 : nil }
        }
        switch path {
        case "/trace":
            guard let id = text("id") else {
                throw Invalid(reason: "id is missing: choose any string, and repeat the request with it to get records")
            }
            let filter = TraceFilter(
                room: text("room"),
                user: text("user"),
                message: text("message"),
                onlyProblems: try flag("problems")
            )
            self = .trace(id: id, filter, logs: try flag("log"), stops: try flag("stop"))
        case "/rooms":
            let order = try value("sort", "size, rate or subscribers") { RoomList.Order(rawValue: $0) }
            self = .rooms(order ?? .size, limit: limit ?? 20, text("match").map(RoomPattern.init))
        case "/events":
            let since = try value("since", "a time in milliseconds since 1970") { Timestamp($0) }
            let kinds = text("kind")?.split(separator: ",").map { String($0) } ?? []
            self = .events(EventList.Filter(kinds: kinds, since: since ?? 0, limit: limit ?? 200))
        case "/namespace":
            guard let room = text("room") else { throw Invalid(reason: "room is missing, as in /namespace?room=news") }
            self = .namespace(room: room)
        default: self = .settings
        }
    }
}
