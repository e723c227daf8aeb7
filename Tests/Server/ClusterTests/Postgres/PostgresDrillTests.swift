import Testing

extension RealProcesses {
    @Suite(.enabled(if: Python.has("django, psycopg, redis, websockets"), "needs psycopg, libpq and Django"))
    struct PostgresDrillTests {
        /// Runs the drills side by side. One that lacks PostgreSQL or PgBouncer says so.
        private func run(_ drills: String...) async throws {
            let result = try await Python.run("Postgres/drills.py", [try Executable.vencejo()] + drills, within: 1200)
            #expect(result.exit == .code(0), "\(result.lines.suffix(200).joined(separator: "\n"))")
            for line in result.lines where line.hasPrefix("skipped") { print(line) }
        }

        @Test("committed rows are published once and in order, also by the successor of a killed reader")
        func rows() async throws {
            try await run("killed_reader", "manual", "transactions", "centrifugo", "bad_rows", "pgbouncer")
        }

        @Test("table names are quoted, passwords hidden, rights checked, Redis mode refused and libpq optional")
        func setUp() async throws {
            try await run("wrong_password", "doctor", "quoted_table", "redis_mode", "no_library")
        }

        @Test("a migration repeats no row, a locked or unreadable one holds up no other, and polling works")
        func tables() async throws {
            try await run("migrated_rows", "renamed_columns", "locked_row", "unreadable_row", "without_trigger")
            try await run("reused_id_after_a_migration")
            try await run(
                "restarted_identity_in_a_migration",
                "failed_rows_in_a_migration",
                "view",
                "restarted_identity_behind_a_view",
                "ambiguous_rows",
                "shifted_whole_seconds",
                "unlogged_partition"
            )
            try await run(
                "rewritten_sequence",
                "reused_id_after_setval",
                "advised_migration",
                "restarted_identity_in_partitions",
                "backfill_after_a_migration"
            )
            try await run(
                "copied_rows",
                "shifted_time_behind_a_view",
                "restarted_identity_within_a_second",
                "identical_rows",
                "identical_rows_behind_a_view",
                "updating_trigger",
                "deferred_trigger"
            )
        }

        @Test func `triggers may rely on deferred foreign keys and on the search path, and wait for locks`()
            async throws
        {
            try await run(
                "deferred_foreign_keys",
                "trigger_that_waits",
                "deferred_trigger_that_waits",
                "trigger_on_a_busy_row",
                "insert_trigger_with_a_search_path",
                "table_of_a_tenant"
            )
        }

        @Test func `a deletion is repeated under steady traffic, and needs no right to run DO blocks`() async throws {
            try await run("kept_rows_under_traffic", "role_without_plpgsql")
        }

        @Test("a trigger gets a lock for which other transactions keep queuing", .thorough)
        func busyLock() async throws { try await run("trigger_on_a_very_busy_row") }

        @Test func `a migration in the manual's order does not deadlock with the reader`() async throws {
            try await run("migration_with_an_archive")
        }

        @Test func `erasure reaches the records of failed rows`() async throws {
            try await run("erased_failed_rows", "failed_row_in_a_new_cluster", "erased_invalid_edit")
        }

        @Test("migrations under traffic repeat no row, and a reader that lacks the outbox is reported", .thorough)
        func migrations() async throws { try await run("migrations_under_traffic", "reader_without_outbox") }

        @Test("a reader that loses the outbox in a reload is reported", .thorough)
        func reloadedReader() async throws { try await run("outbox_removed_by_a_reload") }

        @Test("a payload whose text exceeds 1 GB fails alone, and rows are tried one by one after a timeout", .thorough)
        func oversized() async throws { try await run("oversized_row", "unanswered_statement") }

        @Test("100,000 rows arrive once and in order while nodes are killed and PostgreSQL restarts", .thorough)
        func faults() async throws { try await run("faults") }

        @Test("neither an outage beyond the idempotency window nor reused ids repeat or lose a row", .thorough)
        func receipts() async throws { try await run("long_outage", "reused_ids") }

        @Test("a standby reads nothing until it is promoted, and then loses and repeats no row", .thorough)
        func regions() async throws { try await run("standby", "switch_over", "migration_on_a_standby") }
    }
}
