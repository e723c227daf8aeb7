import Primitives
import TOML

/// `[[postgres_outbox]]`: a table whose rows the cluster publishes. After `load`, no text is empty, except for `url`
/// in commands.
package struct PostgresOutboxSection: Sendable, Equatable {
    package static let defaultTable = "vencejo_outbox"

    package var url = Secret("")
    package var table = PostgresOutboxSection.defaultTable
    package var name = ""
    package var channel = ""
    package var pollInterval = Interval.milliseconds(300)
    package var batchSize = 1000
    package var failedRoom = ""
    package var waitsForStandby = false

    package init() {}

    /// Why `table` is not a valid setting, or nil. PostgreSQL would silently cut a longer name.
    package static func refusal(ofTable table: String) -> String? {
        let parts = table.utf8.split(separator: UInt8(ascii: "."), omittingEmptySubsequences: false)
        guard parts.count > 2 || parts.contains(where: { !(1...63).contains($0.count) }) else { return nil }
        return "must be TABLE or SCHEMA.TABLE, each of 1...63 bytes, without SQL's quotes"
    }

    /// The channel of an outbox that sets none.
    package static func channel(ofTable table: String) -> String {
        String(decoding: table.utf8.split(separator: UInt8(ascii: ".")).last ?? table.utf8[...], as: UTF8.self)
    }

    /// The room for rows that are skipped as repeats after a migration, but could be new rows with reused ids.
    package var migratedRoom: String { "$outbox-migrated:" + name }

    var withDefaults: PostgresOutboxSection {
        var outbox = self
        if name.isEmpty { outbox.name = table }
        if channel.isEmpty { outbox.channel = PostgresOutboxSection.channel(ofTable: table) }
        if failedRoom.isEmpty { outbox.failedRoom = "$outbox-failed:" + outbox.name }
        return outbox
    }

    static let settings: [Setting<Self>] = records.map(\.reloading)

    private static let records: [Setting<Self>] = [
        .secret(
            "url",
            \.url,
            "The database, as a libpq URL such as `postgresql://vencejo@db/shop`, or as libpq's keywords. Required."
        ),
        .text("table", \.table, limit: 127, "`TABLE` or `SCHEMA.TABLE`, without quotes. Case matters."),
        .text(
            "name",
            \.name,
            limit: 127,
            mayBeEmpty: true,
            """
            Identifies the outbox in the replicated log and in metrics. Change it only while the table is empty, or \
            rows may be published twice. Empty: `table`.
            """
        ),
        .text(
            "channel",
            \.channel,
            limit: 63,
            mayBeEmpty: true,
            "The channel on which the table's trigger notifies. Empty: the table's name without its schema."
        ),
        .duration(
            "poll_interval",
            \.pollInterval,
            .milliseconds(10)...(.seconds(60)),
            "How often the table is read if no notification arrives."
        ),
        .integer("batch_size", \.batchSize, 1...10_000, "Maximum number of rows in one read."),
        .text(
            "failed_room",
            \.failedRoom,
            limit: 255,
            mayBeEmpty: true,
            "Stored room for rows that can never be published. Empty: `$outbox-failed:` and `name`."
        ),
        .boolean("wait_for_standby", \.waitsForStandby, "Keep a row in the table until the standby region has it."),
    ]
}

extension PostgresOutboxSection {
    /// As far as the names show it.
    fileprivate func hasSameTable(as other: PostgresOutboxSection) -> Bool {
        url == other.url
            && (table == other.table || table == "public." + other.table || "public." + table == other.table)
    }
}

extension ClusterConfiguration {
    func validatePostgresOutboxes(for reader: Reader, _ problems: inout ProblemList) {
        guard postgresOutboxes.isEmpty || mode != .redis else {
            return problems.add(
                "postgres_outbox",
                "not available in Redis mode; leave it out, or use backplane = \"cluster\""
            )
        }
        if !postgresOutboxes.isEmpty, mode == .standalone, nodes.count > 1 {
            problems.add("postgres_outbox", "standalone nodes would take each other's rows; list only one [[node]]")
        }
        if postgresOutboxes.count > 64 {
            problems.add("postgres_outbox", "at most 64 of them, there are \(postgresOutboxes.count)")
        }
        for (index, outbox) in postgresOutboxes.enumerated() {
            func refuse(_ key: String, _ value: String?, _ reason: String) {
                problems.add("postgres_outbox[\(index)].\(key)", value: value.map(TOMLNode.string), reason)
            }
            let (url, earlier) = (outbox.url.text, postgresOutboxes[..<index])
            // libpq takes anything else for a database's name, which the server would repeat in its error.
            let isURL = url.hasPrefix("postgresql://") || url.hasPrefix("postgres://")
            let keyword = url.prefix { $0 != "=" }
            // libpq would take a part of such a password for the host or the database, and show it in errors.
            let afterLogin = url.drop { $0 != "/" }.dropFirst(2).drop { !"@/?".contains($0) }.dropFirst()
            if url.isEmpty {
                if reader == .node { refuse("url", nil, "missing; for example, postgresql://vencejo@db/shop") }
            } else if !isURL, keyword.count == url.count || keyword.contains(":") {
                refuse("url", nil, "must begin with postgresql://, or be keywords such as \"host=db dbname=shop\"")
            } else if isURL, afterLogin.contains("@") {
                refuse("url", nil, "must have any @, / and ? of the user and password percent-encoded: %40, %2F, %3F")
            } else if let first = earlier.firstIndex(where: outbox.hasSameTable) {
                refuse("table", outbox.table, "already read by postgres_outbox[\(first)]")
            }
            if let reason = PostgresOutboxSection.refusal(ofTable: outbox.table) {
                refuse("table", outbox.table, reason)
            }
            if let first = earlier.firstIndex(where: { $0.name == outbox.name }) {
                refuse("name", outbox.name, "already the name of postgres_outbox[\(first)]; set another")
            }
            let room = outbox.failedRoom
            if namespace(for: room.utf8).deliveryClass == .bestEffort {
                refuse("failed_room", room, "must not be of class best_effort")
            } else if isKeyed(room) {
                refuse("failed_room", room, "must not be a keyed room, because failed rows have no keys")
            } else if room.utf8.count > limits.roomNameBytes {
                refuse("failed_room", room, "must be at most limits.room_name_bytes, \(limits.roomNameBytes)")
            }
        }
    }
}
