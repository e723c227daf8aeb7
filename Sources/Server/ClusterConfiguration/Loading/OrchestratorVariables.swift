/// Environment variables that Kubernetes and Docker create for every service or linked container. For a service with
/// the name `vencejo` or `vencejo-blue`, they look like overrides of settings: `VENCEJO_PORT=tcp://10.0.0.12:8000`.
struct OrchestratorVariables {
    private let environment: [String: String]

    init(_ environment: [String: String]) { self.environment = environment }

    func contains(_ name: String) -> Bool {
        let value = environment[name] ?? ""
        // VENCEJO_SERVICE_HOST, VENCEJO_SERVICE_PORT, VENCEJO_SERVICE_PORT_CLIENTS
        if name.hasSuffix("_SERVICE_HOST") || name.hasSuffix("_SERVICE_PORT") || name.contains("_SERVICE_PORT_") {
            return true
        }
        if name.hasSuffix("_PORT"), OrchestratorVariables.isAddress(value) { return true }
        if OrchestratorVariables.isPort(name) { return true }
        // Docker also creates variables with the name of the link, and copies the variables of the other container.
        if let end = name.firstRange(of: "_ENV_") { return isService(name[..<end.lowerBound]) }
        return name.hasSuffix("_NAME") && value.hasPrefix("/") && isService(name.dropLast("_NAME".count))
    }

    private func isService(_ prefix: Substring) -> Bool {
        OrchestratorVariables.isAddress(environment["\(prefix)_PORT"] ?? "")
    }

    private static func isAddress(_ value: String) -> Bool {
        ["tcp://", "udp://", "sctp://"].contains { value.hasPrefix($0) }
    }

    /// `VENCEJO_PORT_8000_TCP`, `VENCEJO_PORT_8000_TCP_ADDR`.
    private static func isPort(_ name: String) -> Bool {
        var words = name.split(separator: "_")[...]
        if let last = words.last, ["PROTO", "PORT", "ADDR", "START", "END"].contains(last) { words.removeLast() }
        guard words.count >= 4, let transport = words.popLast(), ["TCP", "UDP", "SCTP"].contains(transport) else {
            return false
        }
        return words.popLast().map { UInt16($0) != nil } == true && words.last == "PORT"
    }
}
