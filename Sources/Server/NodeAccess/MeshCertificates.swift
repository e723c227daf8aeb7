import ClusterConfiguration
import EventLoops
import Gateway
import Locks
import Logging
import NodeKit
import NodeSettings
import SystemOpenSSL

/// This node's certificate for mTLS between nodes. Reloaded when the configuration or its files change.
package final class MeshCertificates: Sendable {
    private struct State {
        var context: TLSContext
        var onChange: (@Sendable (TLSContext) -> Void)?
    }

    private let state: RankedLock<State>
    private let changes: FileChanges

    /// Returns nil if links between nodes do not use TLS.
    package init?(_ configuration: ClusterConfiguration) throws(NodeError) {
        guard configuration.mode == .cluster else { return nil }
        changes = FileChanges(configuration.mesh.files)
        guard let context = try configuration.mesh.makeTLS() else { return nil }
        state = RankedLock(.registry, State(context: context))
    }

    package var current: TLSContext { state.withLock { $0.context } }

    package func onChange(_ body: @escaping @Sendable (TLSContext) -> Void) { state.withLock { $0.onChange = body } }

    package func use(_ context: TLSContext) {
        let body = state.withLock { state in
            state.context = context
            return state.onChange
        }
        body?(context)
    }

    /// Reloads the files whenever one changes. If they are invalid, the previous certificates stay in use.
    package func follow(_ live: LiveSettings, _ logger: Logger) async throws {
        try await changes.follow(.meshCertificate, live, logger) {
            live.current.mesh.files
        } reload: {
            guard let context = try live.current.mesh.makeTLS() else { return }
            use(context)
            let days = context.expiry.secondsLeft / 86_400
            logger.notice("reloaded the mesh certificate", metadata: ["days.left": "\(days)"])
        }
    }
}
