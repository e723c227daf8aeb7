import Admin
import ClusterConfiguration
import Postgres
import PostgresOutbox
import Primitives

/// Logs in to the database of a PostgreSQL outbox, and examines its table without changing it.
struct PostgresChecks {
    let outbox: PostgresOutboxSection
    /// The report of this machine's node, if it is running.
    let status: StatusReport?

    private var check: Check { Check("postgres", outbox.name) }

    /// - Parameter tables: the outboxes that were checked before, by the identity of their tables.
    func findings(tables: inout [[String]: String]) -> [Finding] {
        let found = tableFindings(&tables) + readerFindings
        return found.isEmpty
            ? [check(.ok, "may read and delete the rows of \(OutboxSQL(table: outbox.table).table)")] : found
    }

    private func timeZoneFindings(_ table: String, _ connection: PostgresConnection) throws(OutboxFailure) -> [Finding]
    {
        let lacksZone = """
            SELECT attname FROM pg_attribute WHERE attrelid = \(OutboxSQL.literal(table))::regclass
            AND attname = 'created_at' AND atttypid = 'timestamp'::regtype
            """
        guard try !connection.query(lacksZone).isEmpty else { return [] }
        let fix =
            try maySafelyMigrate(table, connection)
            ? "Make it a timestamptz: ALTER created_at TYPE timestamptz USING created_at AT TIME ZONE 'UTC'"
            : "Leave it until a node runs and no row waits, or rows can repeat"
        return [check(.warning, "created_at has no time zone, so the lag may be wrong", fix: fix)]
    }

    /// Only the receipts of feature level 6 survive a migration. Any row that waits now may have an older one.
    private func maySafelyMigrate(_ table: String, _ connection: PostgresConnection) throws(OutboxFailure) -> Bool {
        guard status?.featureLevel ?? 0 >= Int(FeatureLevel.oldestServed) else { return false }
        guard let newest = try connection.query("SELECT id FROM \(table) ORDER BY id DESC LIMIT 1").first?.first,
            let id = Int64(newest)
        else { return true }
        for _ in 0..<10 {
            try connection.query("SELECT pg_sleep(0.2)")
            if try connection.query("SELECT id FROM \(table) WHERE id <= \(id) LIMIT 1").isEmpty { return true }
        }
        return false
    }

    /// A table in good order is of no use if no node reads it.
    private var readerFindings: [Finding] {
        (status?.causes ?? []).filter { $0.text.hasPrefix("PostgreSQL outbox \(outbox.name) ") }.map {
            check(.failed, $0.text, fix: "See \($0.runbook)")
        }
    }

    private func tableFindings(_ tables: inout [[String]: String]) -> [Finding] {
        let sql = OutboxSQL(table: outbox.table)
        var fix = "Install libpq, and make postgres_outbox.url a working login to the primary server"
        do throws(OutboxFailure) {
            let connection = try PostgresConnection(url: outbox.url.text)
            fix = """
                The table needs the columns and the primary key that `vencejo postgres schema` prints. The role needs \
                USAGE on its schema, SELECT and DELETE on it, and BYPASSRLS under row-level security. For a timeout, \
                look in pg_locks for a transaction that holds the table
                """
            // The statements are the reader's, but no row has this digest.
            let nobody = OutboxRowKey(id: .min + 1, digest: [0])
            var exchanges = OutboxExchanges(sql)
            let request = OutboxRequest(deleting: [nobody], skipping: [], limit: 0, bytes: 0, payloadLimit: 0)
            _ = try exchanges.run(request, on: connection)
            let table = OutboxSQL.literal(sql.table)
            let isView = try connection.query("SELECT relkind FROM pg_class WHERE oid = \(table)::regclass") == [["v"]]
            let flaws = flaws(of: table) + openings(of: sql.table) + (isView ? [] : flaws(inColumnsOf: table))
            let answers = try connection.query("SELECT " + flaws.map { $0.test }.joined(separator: ", ")).joined()
            var findings = zip(flaws, answers).filter { $1 == "t" }.map { $0.0.finding }
            if isView { findings.append(check(.unchecked, "is a view, which hides its index, sequence and defaults")) }
            findings += try timeZoneFindings(sql.table, connection)
            let identity = "SELECT pg_postmaster_start_time(), current_database(), \(table)::regclass::oid"
            if let twin = tables.updateValue(outbox.name, forKey: Array(try connection.query(identity).joined())) {
                let problem = "has the same table as \(twin), so rows are published twice"
                findings.append(check(.failed, problem, fix: "Remove one of the two"))
            }
            if try connection.isPooled() {
                let fix = "Connect to PostgreSQL directly, or lower postgres_outbox.poll_interval"
                findings.append(
                    check(.warning, "is behind a pooler, so a row after a pause waits for a poll", fix: fix)
                )
            }
            return findings
        } catch {
            return [check(.failed, error.reason, fix: fix)]
        }
    }

    /// Each test is true in SQL if its finding applies.
    private func flaws(of table: String) -> [(test: String, finding: Finding)] {
        let notifying = """
            SELECT FROM pg_trigger JOIN pg_proc ON pg_proc.oid = tgfoid
            WHERE tgrelid = \(table)::regclass AND tgenabled IN ('O', 'A') AND prosrc ILIKE '%notify%'
            """
        return [
            (
                """
                EXISTS (SELECT FROM pg_trigger WHERE tgrelid = \(table)::regclass AND tgenabled IN ('O', 'A')
                AND tgtype & 9 = 9)
                OR EXISTS (SELECT FROM pg_rewrite WHERE ev_class = \(table)::regclass AND ev_type = '4')
                """,
                check(.unchecked, "a trigger, rule or foreign key may keep a row from being deleted")
            ),
            (
                """
                EXISTS (SELECT FROM pg_attribute JOIN pg_type ON pg_type.oid = atttypid
                WHERE attrelid = \(table)::regclass AND attname = 'payload' AND typname = 'bytea')
                """,
                check(.failed, "payload is a bytea, so every row fails", fix: "Make it a jsonb, json or text")
            ),
            (
                """
                EXISTS (SELECT FROM pg_class WHERE relpersistence = 'u' AND relkind = 'r'
                AND (oid = \(table)::regclass OR oid IN (SELECT relid FROM pg_partition_tree(\(table)::regclass))))
                """,
                check(.warning, "is unlogged, so a crash loses the waiting rows", fix: "ALTER TABLE with SET LOGGED")
            ),
            (
                "NOT " + OutboxSQL.mayRunBlocks,
                check(
                    .warning,
                    "the role may not use PL/pgSQL, so a locked or unreadable row would hold up all others",
                    fix: "GRANT USAGE ON LANGUAGE plpgsql to the role"
                )
            ),
            (
                "current_setting('fsync') = 'off'",
                check(.warning, "fsync is off, so a crash may bring back published rows", fix: "Set fsync = on")
            ),
            (
                """
                EXISTS (\(notifying)) AND NOT EXISTS (\(notifying)
                AND position(convert_to(\(OutboxSQL.literal(outbox.channel)), getdatabaseencoding())
                    IN tgargs || convert_to(prosrc, getdatabaseencoding())) > 0)
                """,
                check(
                    .warning,
                    "no trigger notifies the channel \(outbox.channel), so the table is only polled",
                    fix: "Set postgres_outbox.channel to the trigger's channel"
                )
            ),
            (
                "current_setting('synchronous_standby_names') <> '' AND EXISTS (\(notifying))",
                check(
                    .warning,
                    "with synchronous replication, the trigger's NOTIFY makes transactions commit one at a time",
                    fix: "Drop the trigger. For ours, run the output of `vencejo postgres schema --no-trigger`"
                )
            ),
        ]
    }

    /// The same for the roles that stand for strangers. Supabase and PostgREST run web requests as `anon` or, after a
    /// sign-up, as `authenticated`, and Supabase grants both all rights to a new table.
    private func openings(of table: String) -> [(test: String, finding: Finding)] {
        ["PUBLIC", "anon", "authenticated"].map { role in
            let name = "coalesce(rolname, 'public')"
            let test = """
                EXISTS (SELECT FROM pg_class c LEFT JOIN pg_roles r ON rolname = '\(role.lowercased())'
                WHERE c.oid = \(OutboxSQL.literal(table))::regclass AND \(name) = '\(role.lowercased())'
                AND has_schema_privilege(\(name), relnamespace, 'USAGE')
                AND (has_any_column_privilege(\(name), c.oid, 'INSERT, UPDATE')
                    OR has_table_privilege(\(name), c.oid, 'DELETE, TRUNCATE'))
                AND (NOT relrowsecurity OR rolbypassrls OR pg_has_role(r.oid, relowner, 'USAGE')
                    OR EXISTS (SELECT FROM pg_policy, unnest(polroles) AS subject
                        WHERE polrelid = c.oid AND polpermissive AND polcmd <> 'r'
                        AND CASE WHEN subject = 0 THEN true ELSE pg_has_role(r.oid, subject, 'USAGE') END)))
                """
            let problem = "\(role) may write to the table, and whoever writes a row has the rights of the API key"
            return (test, check(.failed, problem, fix: "REVOKE ALL ON \(table) FROM \(role)"))
        }
    }

    /// The same for what a view does not show.
    private func flaws(inColumnsOf table: String) -> [(test: String, finding: Finding)] {
        [
            (
                """
                NOT EXISTS (SELECT FROM pg_index JOIN pg_attribute ON attrelid = indrelid AND attnum = indkey[0]
                WHERE indrelid = \(table)::regclass AND attname = 'id' AND indisvalid AND indpred IS NULL)
                """,
                check(.failed, "has no index on id, so reads scan the whole table", fix: "Make id the primary key")
            ),
            (
                """
                EXISTS (SELECT FROM pg_sequence WHERE (seqcache > 1 OR seqincrement < 0)
                AND (seqrelid = pg_get_serial_sequence(\(table), 'id')::regclass OR seqrelid IN (
                    SELECT refobjid FROM pg_depend JOIN pg_attrdef ON pg_attrdef.oid = objid
                    JOIN pg_attribute ON attrelid = adrelid AND attnum = adnum
                    WHERE classid = 'pg_attrdef'::regclass AND adrelid = \(table)::regclass AND attname = 'id')))
                """,
                check(
                    .failed,
                    "the sequence of id caches values or descends, so rows lose their order",
                    fix: "ALTER SEQUENCE with CACHE 1 INCREMENT 1"
                )
            ),
            (
                """
                EXISTS (SELECT FROM pg_attribute WHERE attrelid = \(table)::regclass AND attname = 'id'
                AND NOT attnotnull)
                """,
                check(.warning, "id may be NULL, and such a row is never read", fix: "Make id the primary key")
            ),
            (
                """
                EXISTS (SELECT FROM pg_attribute LEFT JOIN pg_attrdef ON adrelid = attrelid AND adnum = attnum
                WHERE attrelid = \(table)::regclass AND attname = 'created_at'
                AND (atttypid = 'date'::regtype OR atttypmod = 0 OR NOT attnotnull AND NOT atthasdef
                    OR starts_with(adbin::text, '{CONST')))
                """,
                check(
                    .warning,
                    "created_at lacks fractions of a second, is constant or may be missing, so a row with a reused id "
                        + "can pass for a published one",
                    fix: "While the table is empty, make it a timestamptz NOT NULL DEFAULT now()"
                )
            ),
        ]
    }
}
