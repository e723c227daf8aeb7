import ClusterConfiguration
import Postgres
import PostgresOutbox

/// Logs in to the database of a PostgreSQL outbox, and examines its table without changing it.
struct PostgresChecks {
    let outbox: PostgresOutboxSection

    var findings: [Finding] {
        let (check, sql) = (Check("postgres", outbox.name), OutboxSQL(table: outbox.table))
        var fix = "Install libpq, and make postgres_outbox.url a working login to the primary server"
        do throws(OutboxFailure) {
            let connection = try PostgresConnection(url: outbox.url.text)
            fix = "Create the table with `vencejo postgres schema`, and grant SELECT and DELETE on it. "
            fix += "If it has row-level security, the role needs BYPASSRLS"
            let nothing = OutboxRequest(deleting: [], skipping: [], limit: 0, bytes: 0, payloadLimit: 0)
            _ = try connection.exchange(nothing, sql)
            let table = OutboxSQL.literal(sql.table)
            let flaws = flaws(of: table, check)
            let answers = try connection.query("SELECT " + flaws.map { $0.test }.joined(separator: ", ")).joined()
            var findings = zip(flaws, answers).filter { $1 == "t" }.map { $0.0.finding }
            if try connection.isPooled() {
                let fix = "For lower latency, connect to PostgreSQL directly, or lower postgres_outbox.poll_interval"
                findings.append(check(.warning, "is behind a pooler, so the table is only polled", fix: fix))
            }
            return findings.isEmpty ? [check(.ok, "may read and delete the rows of \(sql.table)")] : findings
        } catch {
            return [check(.failed, error.reason, fix: fix)]
        }
    }

    /// Each test is true in SQL if its finding applies.
    private func flaws(of table: String, _ check: Check) -> [(test: String, finding: Finding)] {
        [
            (
                "NOT has_table_privilege(\(table), 'DELETE')",
                check(.failed, "lacks the DELETE right", fix: "GRANT DELETE on the table to the role")
            ),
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
                AND seqrelid = pg_get_serial_sequence(\(table), 'id')::regclass)
                """,
                check(
                    .failed,
                    "the sequence of id caches values or descends, so rows lose their order",
                    fix: "ALTER SEQUENCE with CACHE 1 INCREMENT 1"
                )
            ),
            (
                """
                EXISTS (SELECT FROM pg_attribute WHERE attrelid = \(table)::regclass AND attname = 'created_at'
                AND atttypid = 'timestamp'::regtype)
                """,
                check(.warning, "created_at has no time zone, so the lag may be wrong", fix: "Make it a timestamptz")
            ),
            (
                "current_setting('fsync') = 'off'",
                check(.warning, "fsync is off, so a crash may bring back published rows", fix: "Set fsync = on")
            ),
            (
                """
                NOT EXISTS (SELECT FROM pg_trigger JOIN pg_proc ON pg_proc.oid = tgfoid
                WHERE tgrelid = \(table)::regclass AND tgenabled IN ('O', 'A') AND prosrc ILIKE '%notify%'
                AND position(convert_to(\(OutboxSQL.literal(outbox.channel)), getdatabaseencoding())
                    IN tgargs || convert_to(prosrc, getdatabaseencoding())) > 0)
                """,
                check(
                    .warning,
                    "no trigger notifies the channel \(outbox.channel), so the table is only polled",
                    fix: "Run the output of `vencejo postgres schema`, or correct postgres_outbox.channel"
                )
            ),
        ]
    }
}
