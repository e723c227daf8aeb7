import Broker
import ClusterConfiguration
import Locks
import LogStorage
import Logging
import NodeKit
import PeerProtocol
import Primitives

/// The settings that the cluster has agreed on, as this node knows them. Keeps them for the node's next start, and
/// tells operators where the node's own configuration differs.
///
/// May be used on any thread.
package final class SettingsAgreement: Sendable {
    private static let file = "settings"
    /// An outdated file may differ in hundreds of namespaces.
    private static let shownMax = 20
    /// The compared settings with which clients, backends and nodes prove who they are.
    package static let secrets: Set = [
        "api_key", "auth.api_key", "auth.token_secret", "cluster.secret", "pusher_app", "resp.password",
    ]

    private let known: RankedLock<AgreedSettings?>
    private let file: RankedLock<SharedSettings>
    /// This node's name, and the path of its file.
    private let name: String
    private let path: String
    private let writer: LogWriter
    private let events: EventLog
    private let logger: Logger
    /// Returns the cluster's feature level, or nil until this node has joined. Settings that need a higher one await
    /// that level, not a majority.
    private let featureLevel: @Sendable () -> UInt16?

    package init(
        _ setup: any NodeStart,
        agreed: AgreedSettings?,
        _ writer: LogWriter,
        _ events: EventLog,
        featureLevel: @escaping @Sendable () -> UInt16?
    ) {
        self.featureLevel = featureLevel
        known = RankedLock(.registry, agreed)
        file = RankedLock(.registry, SharedSettings(setup.configuration))
        name = setup.own.id
        path = setup.configuration.path
        self.writer = writer
        self.events = events
        logger = setup.logger
    }

    /// Returns the agreed settings that this node last knew.
    package static func load<D: Disk>(from store: LogStore<D>) throws -> AgreedSettings? {
        guard let bytes = try store.readMeta(SettingsAgreement.file) else { return nil }
        do {
            return try bytes.withUnsafeBytes { raw in
                var reader = ByteReader(raw)
                return try AgreedSettings(from: &reader)
            }
        } catch {
            throw NodeError.damagedMeta(SettingsAgreement.file)
        }
    }

    /// What this node's file says.
    package var own: SharedSettings {
        get { file.withLock { $0 } }
        set { file.withLock { $0 = newValue } }
    }

    /// Nil before the first agreement.
    package var agreed: SharedSettings? { known.withLock { $0 }?.settings }

    /// A reload has changed settings that the cluster has not agreed on yet.
    package var awaitsMajority: Bool {
        let own = own.limited(to: featureLevel() ?? FeatureLevel.oldestServed)
        return agreed.map { $0.namespaces != own.namespaces || $0.keyCategories != own.keyCategories } ?? false
    }

    /// The settings of a file that take effect only with a majority, and do not have one.
    package func awaitingMajority(of file: SharedSettings) -> [String] {
        differences(of: file).filter { $0.values != nil }.map(\.setting)
    }

    /// Takes what the control group has agreed on. A replica that replays its log after a restart reports former
    /// agreements first.
    package func adopt(_ agreed: AgreedSettings) {
        let before = known.withLock { known in
            defer { if agreed.revision > known?.revision ?? 0 { known = agreed } }
            return known
        }
        guard agreed.revision > before?.revision ?? 0 else { return }
        var bytes = ByteWriter()
        agreed.encode(into: &bytes)
        writer.writeMeta(SettingsAgreement.file, bytes.bytes) { [logger] result in
            guard case .failure(let error) = result else { return }
            logger.error("the agreed settings were not saved", metadata: ["reason": "\(error)"])
        }
        if let before {
            let changed = agreed.settings.differences(from: before.settings).map(\.text)
            if !changed.isEmpty {
                let text = "the cluster follows new settings: \(SettingsAgreement.list(changed))"
                events.append(kind: "settings", text)
                logger.notice("\(text)")
            }
        }
        for warning in warnings { logger.warning("\(warning)") }
    }

    /// Where a file differs from what the cluster has agreed on.
    private func differences(of file: SharedSettings) -> [SharedSettings.Difference] {
        agreed.map(file.limited(to: featureLevel() ?? FeatureLevel.oldestServed).differences) ?? []
    }

    package var differingSettings: [String] { differences(of: own).map(\.setting) }

    /// The names of the secrets whose fingerprints differ from those of most nodes.
    package var differingSecrets: [String] { differingSettings.filter { SettingsAgreement.secrets.contains($0) } }

    package var warnings: [String] {
        let differences = differences(of: own)
        var warnings = differences.filter { $0.values != nil }.prefix(SettingsAgreement.shownMax).map { difference in
            "\(name): \(difference.text(in: path)). It takes effect when more than half of all nodes have started "
                + "or reloaded with it"
        }
        let others = differences.filter { $0.values == nil }.map(\.setting)
        if !others.isEmpty {
            warnings.append(
                "\(name): \(path) differs from the files of most nodes in \(SettingsAgreement.list(others)), and only "
                    + "this node follows it"
            )
        }
        let hidden = differences.count - others.count - SettingsAgreement.shownMax
        if hidden > 0 { warnings.append("\(name): \(path) differs in \(hidden) more settings") }
        return warnings
    }

    private static func list(_ names: [String]) -> String {
        let more = names.count - shownMax
        return names.prefix(shownMax).joined(separator: ", ") + (more > 0 ? " and \(more) more" : "")
    }
}

extension SharedSettings.Difference {
    /// Describes a change: the new value and the previous one.
    fileprivate var text: String { values.map { "\(setting) = \($0.file) (was \($0.cluster))" } ?? setting }

    fileprivate func text(in path: String) -> String {
        let values = values ?? ("?", "?")
        return "\(path) says \(setting) = \(values.file), and the cluster follows \(values.cluster)"
    }
}
