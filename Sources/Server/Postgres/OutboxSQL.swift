import PostgresOutbox
import Primitives

/// The statements for one outbox table. They need PostgreSQL 14, and leave no state in the session.
package struct OutboxSQL: Sendable {
    /// The table's quoted name.
    package let table: String
    /// The quoted schema with its dot, or nothing.
    private let qualifier: String

    /// - Parameter table: `TABLE` or `SCHEMA.TABLE`.
    package init(table: String) {
        let parts = table.unicodeScalars.split(separator: ".").map { OutboxSQL.identifier(String($0)) }
        self.table = parts.joined(separator: ".")
        qualifier = parts.dropLast().map { $0 + "." }.joined()
    }

    package static func identifier(_ name: String) -> String { "\"" + doubling("\"", in: name) + "\"" }

    /// It means the same with any `standard_conforming_strings`.
    package static func literal(_ text: String) -> String {
        (text.unicodeScalars.contains("\\") ? "E'" : "'") + doubling("'\\", in: text) + "'"
    }

    /// Works on scalars, because a quotation mark with a combining accent is a different `Character`.
    private static func doubling(_ special: String, in text: String) -> String {
        text.unicodeScalars.map { String(repeating: String($0), count: special.unicodeScalars.contains($0) ? 2 : 1) }
            .joined()
    }

    /// The body of a function or a DO block, in dollar quotes that it does not contain.
    private func quoted(_ body: String) -> String {
        var quote = "$$"
        while body.utf8.firstRange(of: quote.utf8) != nil { quote = "$_" + quote.dropFirst() }
        return "\(quote)\n\(body) \(quote)"
    }

    /// A DO block whose variables may have the same names as the application's own columns.
    private func block(_ body: String) -> String { "DO \(quoted("#variable_conflict use_variable\n" + body));" }

    // MARK: Setting up

    /// Creates Centrifugo's table and `vencejo_publish`. It may be run again.
    ///
    /// - Parameter channel: that of the trigger, or nil for none.
    package func schema(channel: String?) -> String {
        """
        CREATE TABLE IF NOT EXISTS \(table) (
            id bigserial PRIMARY KEY,
            method text NOT NULL,
            payload jsonb NOT NULL,
            partition integer NOT NULL DEFAULT 0,
            created_at timestamptz NOT NULL DEFAULT now()
        );

        \(channel.map(trigger) ?? "DROP TRIGGER IF EXISTS vencejo_notify ON \(table);")

        \(publishFunction)
        """
    }

    /// If the table's name has no schema, the caller's search path decides, and the current schema is the fallback.
    /// `SET search_path` on the function would override that path, also in the application's insert triggers.
    private var publishFunction: String {
        let head = """
            CREATE OR REPLACE FUNCTION \(qualifier)vencejo_publish(channel text, data jsonb) RETURNS void
            LANGUAGE plpgsql AS
            """
        let row = """
            (method, payload)
                        VALUES ('publish', jsonb_build_object('channel', channel, 'data', data));
            """
        guard qualifier.isEmpty else { return "\(head) \(quoted("BEGIN\n    INSERT INTO \(table) \(row)\nEND"));" }
        let body = """
            BEGIN
                IF to_regclass(\(OutboxSQL.literal(table))) IS NOT NULL THEN
                    INSERT INTO \(table) \(row)
                ELSE
                    INSERT INTO THIS_SCHEMA.\(table) \(row)
                END IF;
            END
            """
        let creation = """
            BEGIN EXECUTE '\(head) ' || quote_literal(replace(\(quoted(body)),
                'THIS_SCHEMA.', quote_ident(current_schema) || '.'));
            END
            """
        return "-- The function also works if the table is not on the caller's search path.\nDO \(quoted(creation));"
    }

    private func trigger(channel: String) -> String {
        """
        -- PostgreSQL commits transactions that notify one at a time. With synchronous replication, each then waits
        -- for its own round trip: use `vencejo postgres schema --no-trigger` there.
        CREATE OR REPLACE FUNCTION \(qualifier)vencejo_notify() RETURNS trigger LANGUAGE plpgsql AS $$
        BEGIN
            PERFORM pg_notify(TG_ARGV[0], '');
            RETURN NULL;
        END $$;

        CREATE OR REPLACE TRIGGER vencejo_notify AFTER INSERT ON \(table)
            FOR EACH STATEMENT EXECUTE FUNCTION \(qualifier)vencejo_notify(\(OutboxSQL.literal(channel)));
        """
    }

    // MARK: Reading

    struct Options {
        /// A row that is locked or cannot be converted does not fail the exchange. That takes longer.
        var isolatesRows: Bool
        /// Marks the statements, so that other readers of the table notice this one.
        var reader: UInt64?
        var looksForOthers = false
        var readsSystemColumns = false
    }

    /// The SQLSTATEs of two timeouts, an untranslatable character, a text above 1 GB, and a failed allocation.
    static let codesOfOneRow = ["55P03", "57014", "22P05", "54000", "XX000"]

    static let seesSessions = """
        SELECT has_table_privilege('pg_catalog.pg_stat_activity', 'SELECT')
            AND has_function_privilege('pg_catalog.pg_stat_get_activity(int)', 'EXECUTE')
        """

    /// Whether the role may run DO blocks, which `Options.isolatesRows` needs.
    package static let mayRunBlocks =
        "EXISTS (SELECT FROM pg_language WHERE lanname = 'plpgsql' AND has_language_privilege(oid, 'USAGE'))"

    /// A view has no system columns, and a grant of single columns does not include them.
    var seesSystemColumns: String {
        """
        SELECT relkind IN ('r', 'p') AND has_table_privilege(oid, 'SELECT')
        FROM pg_class WHERE oid = \(OutboxSQL.literal(table))::regclass
        """
    }

    /// A row's `OutboxCreation.version`, as text. Without `xmin`, it is the sum of the file numbers of the table and of
    /// what depends on the table, such as its sequence. `TRUNCATE` and a restart of the sequence both change that sum.
    private func version(_ options: Options) -> String {
        guard !options.readsSystemColumns else { return "xmin::text" }
        return """
            (SELECT coalesce(sum(pg_relation_filenode(relation)::bigint), 0)::text FROM unnest(\(relations) || ARRAY(
                SELECT objid FROM pg_depend WHERE classid = 'pg_class'::regclass
                    AND refclassid = 'pg_class'::regclass AND refobjid = ANY (\(relations)))) AS relation)
            """
    }

    /// The `xmin`s that mark a row as written by the current transaction. One is the transaction's ID, which also
    /// covers what deferred triggers write at the commit. The others are those of savepoints: a row that is visible
    /// although its transaction is in progress can only be this transaction's own.
    private func ownVersions(where condition: String) -> String {
        """
        SELECT pg_current_xact_id_if_assigned()::xid::text UNION ALL
        SELECT xmin::text FROM \(table) WHERE \(condition) AND CASE WHEN age(xmin) > 0 THEN false
            ELSE pg_xact_status((pg_current_xact_id()::text::bigint - age(xmin))::text::xid8) = 'in progress' END;
        """
    }

    /// Results are in the log, so this must never change.
    static func hash(_ text: String) -> UInt64 { text.utf8.reduce(1) { SplitMix64.mix($0 ^ UInt64($1)) } >> 24 }

    /// The application's triggers run with this too, and some swallow errors. A shorter wait would lose their effects.
    private static let limitLockWait = "SET LOCAL lock_timeout = '2s';"

    /// A queue's statistics are always stale, so the planner is left no choice but the primary key. Row-level
    /// security gives an error instead of hiding rows.
    private static let begin = """
        BEGIN ISOLATION LEVEL READ COMMITTED; SET LOCAL statement_timeout = '10s'; \(limitLockWait)
        SET LOCAL enable_seqscan = off; SET LOCAL enable_bitmapscan = off; SET LOCAL enable_sort = off;
        SET LOCAL enable_indexscan = on; SET LOCAL jit = off; SET LOCAL row_security = off;
        """

    /// A column in UTF-8. A database without an encoding may hold invalid text, which must not fail the whole read.
    private static func bytes(_ column: String, if isConverted: String = "true") -> String {
        let encoding =
            "CASE WHEN getdatabaseencoding() <> 'SQL_ASCII' AND \(isConverted) THEN 'UTF8' ELSE 'SQL_ASCII' END"
        return "convert_to(coalesce(\(column)::text, ''), \(encoding))"
    }

    /// The binary format depends on no setting. Receipts in the log hold these digests, so this must never change.
    private static func digest(method: String = bytes("method"), payload: String = bytes("payload")) -> String {
        "substr(sha256(record_send(ROW(id::bigint, created_at, \(method), \(payload)))), 1, 16)"
    }

    private static let digestOfUnreadable = digest(method: "''::bytea", payload: "''::bytea")
    private static let hexadecimal = (256..<512).map { String(String($0, radix: 16).dropFirst()) }

    private static func array(_ ids: [Int64]) -> String {
        "'{\(ids.map { String($0) }.joined(separator: ","))}'::bigint[]"
    }

    /// The condition for exactly these rows.
    private func matching(_ keys: [OutboxRowKey], _ options: Options) -> String {
        let names: [String] = keys.map { key in
            key.digest.map { OutboxSQL.hexadecimal[Int($0)] }.joined() + String(key.version)
        }
        func isAmong(_ keys: [OutboxRowKey]) -> String { "id = ANY (\(OutboxSQL.array(keys.map(\.id))))" }
        return """
            \(isAmong(keys))
            AND encode(CASE WHEN \(isAmong(keys.filter { !$0.isReadable })) THEN \(OutboxSQL.digestOfUnreadable)
                    ELSE \(OutboxSQL.digest()) END, 'hex')
                || \(version(options))
                = ANY ('{\(names.joined(separator: ","))}')
            """
    }

    /// Deletes in one transaction, and reads in the next. There are up to five results:
    /// 1. The `ownVersions` of the deletion.
    /// 2. The IDs to delete that are still in use, each with its row's `xmin`. If rows are isolated, each also says
    ///    whether its row is still the same.
    /// 3. The `page`.
    /// 4. The abandoned IDs that are still in use, each with its row's version.
    /// 5. The `facts`.
    func exchange(_ request: OutboxRequest, _ options: Options) -> String {
        let mark = "/* vencejo outbox \(OutboxSQL.hash(table)) reader "
        let ownMark = options.reader.map { "\(mark)\($0) */" } ?? ""
        var statements = [ownMark, OutboxSQL.begin]
        var skipping = request.skipping + request.abandoned
        if !request.deleting.isEmpty {
            let condition = matching(request.deleting, options)
            let hasID = "id = ANY (\(OutboxSQL.array(request.deleting.map(\.id))))"
            statements.append("SET LOCAL synchronous_commit = on;")
            statements.append(
                options.isolatesRows ? deleteUnlocked(where: condition) : "DELETE FROM \(table) WHERE \(condition);"
            )
            if options.readsSystemColumns { statements.append(ownVersions(where: hasID)) }
            // A deferred trigger may put a row back at the commit. SET CONSTRAINTS would make it run sooner, but would
            // also change what the application's triggers do.
            statements.append(
                """
                COMMIT; \(OutboxSQL.begin)
                SELECT id, \(options.isolatesRows ? condition : "false"), \(options.readsSystemColumns ? "xmin" : "''")
                FROM \(table) WHERE \(hasID);
                """
            )
            if options.isolatesRows { skipping += request.deleting.map(\.id) }
        }
        // PostgreSQL 14 hashes the array of `= ANY`, but not that of `<> ALL`.
        let isWanted = "(t.id = ANY (\(OutboxSQL.array(skipping)))) IS NOT TRUE"
        if options.isolatesRows { statements.append(findUnreadable(request, where: isWanted)) }
        statements.append(page(request, where: isWanted, options))
        if !request.abandoned.isEmpty {
            let ids = OutboxSQL.array(request.abandoned)
            statements.append("SELECT id, \(version(options)) FROM \(table) WHERE id = ANY (\(ids));")
        }
        let hasOtherReader = """
            EXISTS (SELECT FROM pg_stat_activity
                WHERE datname = current_database() AND query_start > now() - interval '5s'
                AND starts_with(query, '\(mark)') AND NOT starts_with(query, '\(ownMark)'))
            """
        statements.append(facts(hasOtherReader: options.looksForOthers ? hasOtherReader : "false"))
        return statements.joined(separator: "\n") + "COMMIT"
    }

    /// Deletes those of the rows that need no lock that another transaction holds.
    ///
    /// SKIP LOCKED would need the UPDATE privilege, and would miss the locks that triggers take. So a dry run tries the
    /// deletion with short timeouts, and is rolled back. It must not commit, because a trigger may have swallowed a
    /// timeout and lost its effect. Other errors are left for the real deletion to report.
    ///
    /// The dry run first tries all rows at once, and waits long enough to get its turn at a row that is merely busy.
    /// It needs `USAGE` on PL/pgSQL, which every role has by default.
    private func deleteUnlocked(where condition: String) -> String {
        // This runs the deferred triggers too.
        let rollBack = "SET CONSTRAINTS ALL IMMEDIATE; RAISE 'dry run';"
        let dryRun = """
            DECLARE outbox_id bigint; outbox_ids bigint[] := ARRAY(SELECT id FROM \(table) WHERE \(condition));
                outbox_unlocked bigint[] := '{}';
            BEGIN
                BEGIN
                    DELETE FROM \(table) WHERE id = ANY (outbox_ids);
                    \(rollBack)
                EXCEPTION
                    WHEN lock_not_available THEN
                        SET LOCAL lock_timeout = '1ms';
                        FOREACH outbox_id IN ARRAY outbox_ids LOOP
                            EXIT WHEN clock_timestamp() > now() + interval '2s';
                            BEGIN
                                DELETE FROM \(table) WHERE id = outbox_id;
                                \(rollBack)
                            EXCEPTION
                                WHEN lock_not_available THEN NULL;
                                WHEN OTHERS THEN outbox_unlocked := outbox_unlocked || outbox_id;
                            END;
                        END LOOP;
                    WHEN OTHERS THEN outbox_unlocked := outbox_ids;
                END;
                PERFORM set_config('vencejo.unlocked', outbox_unlocked::text, true);
            END
            """
        // Even a DELETE of no rows runs statement-level triggers, which may wait.
        let deletion = """
            DECLARE outbox_unlocked bigint[] := current_setting('vencejo.unlocked');
            BEGIN
                IF outbox_unlocked <> '{}' THEN
                    DELETE FROM \(table) WHERE id = ANY (outbox_unlocked) AND \(condition);
                END IF;
            END
            """
        return """
            SET LOCAL lock_timeout = '100ms'; \(block(dryRun))
            \(OutboxSQL.limitLockWait) \(block(deletion))
            """
    }

    /// Converts the rows of the next page one by one, and leaves the IDs of those that fail in two settings, which last
    /// until the end of the transaction.
    private func findUnreadable(_ request: OutboxRequest, where isWanted: String) -> String {
        let body = """
            DECLARE outbox_id bigint; outbox_bytes bigint := 0;
                untranslatable bigint[] := '{}'; oversized bigint[] := '{}';
            BEGIN
                FOR outbox_id IN SELECT id FROM \(table) AS t WHERE \(isWanted) ORDER BY t.id LIMIT \(request.limit)
                LOOP
                    BEGIN
                        IF (SELECT pg_column_size(ROW(payload)) FROM \(table) WHERE id = outbox_id LIMIT 1)
                            > \(request.hopelessBytes) THEN RAISE program_limit_exceeded; END IF;
                        outbox_bytes := outbox_bytes + coalesce((
                            SELECT least(\(request.fetchedBytes), length(payload))
                                + 0 * length(\(OutboxSQL.digest(method: "method", payload: "payload")))
                            FROM (
                                SELECT id, created_at, \(OutboxSQL.bytes("method")) AS method,
                                    \(OutboxSQL.bytes("payload")) AS payload
                                FROM \(table) WHERE id = outbox_id LIMIT 1
                            ) AS converted), 0);
                    EXCEPTION
                        WHEN untranslatable_character THEN untranslatable := untranslatable || outbox_id;
                        WHEN program_limit_exceeded THEN oversized := oversized || outbox_id;
                        WHEN internal_error THEN
                            IF SQLERRM NOT LIKE 'invalid memory alloc%' THEN RAISE; END IF;
                            oversized := oversized || outbox_id;
                    END;
                    EXIT WHEN outbox_bytes > \(request.bytes + request.fetchedBytes);
                END LOOP;
                PERFORM set_config('vencejo.untranslatable', untranslatable::text, true),
                    set_config('vencejo.oversized', oversized::text, true);
            END
            """
        return block(body)
    }

    /// The first row of the result has only the lowest ID. The read steps from row to row, so that the server stops
    /// converting payloads once it has enough bytes. The table's columns are qualified, because a missing one would
    /// otherwise be taken from the previous row of the result.
    private func page(_ request: OutboxRequest, where isWanted: String, _ options: Options) -> String {
        func isListed(_ setting: String) -> String {
            options.isolatesRows ? "t.id = ANY (current_setting('vencejo.\(setting)')::bigint[])" : "false"
        }
        let isOversized = isListed("oversized")
        let isReadable = "NOT (\(isOversized) OR \(isListed("untranslatable")))"
        return """
            WITH RECURSIVE "outbox.page"
                (n, total, id, is_cut, digest, method, payload, age, created, is_readable, version) AS (
                SELECT 0, 0::bigint, (
                        SELECT id::bigint FROM \(table) AS t
                        WHERE (t.id = ANY (\(OutboxSQL.array(request.abandoned)))) IS NOT TRUE ORDER BY t.id LIMIT 1),
                    false, ''::bytea, ''::bytea, ''::bytea, 0::bigint, 0::bigint, false, ''::text
                UNION ALL
                SELECT n + 1, total + length(next.payload), next.*
                FROM "outbox.page" AS last, LATERAL (
                    SELECT id::bigint, is_oversized OR length(payload) > \(request.fetchedBytes),
                        CASE WHEN is_readable THEN \(OutboxSQL.digest(method: "method", payload: "payload"))
                            ELSE \(OutboxSQL.digestOfUnreadable) END,
                        substr(method, 1, 255),
                        substr(payload, 1, \(request.fetchedBytes)) || substr(
                            payload, greatest(\(request.fetchedBytes), length(payload) - \(OutboxRow.tailBytes)) + 1
                        ) AS payload,
                        (1000 * least(1e12, greatest(0, extract(epoch FROM now()) - seconds)))::bigint,
                        (1e6 * least(1e12, greatest(-1e12, seconds_as_utc)))::bigint, is_readable, version
                    FROM (
                        SELECT t.id, t.created_at, extract(epoch FROM t.created_at::timestamptz) AS seconds,
                            CASE WHEN pg_typeof(t.created_at) = 'timestamp'::regtype
                                THEN extract(epoch FROM t.created_at::timestamp)
                                ELSE extract(epoch FROM t.created_at::timestamptz) END AS seconds_as_utc,
                            \(version(options)) AS version,
                            \(isReadable) AS is_readable, \(isOversized) AS is_oversized,
                            \(OutboxSQL.bytes("t.method", if: isReadable)) AS method,
                            CASE WHEN \(isOversized) THEN ''
                                ELSE \(OutboxSQL.bytes("t.payload", if: isReadable)) END AS payload
                        FROM \(table) AS t WHERE t.id >= last.id AND (t.id > last.id OR last.n = 0) AND \(isWanted)
                        ORDER BY t.id LIMIT 1
                    ) AS found
                ) AS next
                WHERE n < \(request.limit) AND (n = 0 OR total <= \(request.bytes))
            )
            SELECT id, is_cut, digest, method, payload, age, created, is_readable, version FROM "outbox.page"
            WHERE n <= 1 OR total <= \(request.bytes) ORDER BY n;
            """
    }

    /// An array with the OID of the table. For a view, it also has the OIDs of the tables behind the view.
    private var relations: String {
        let relation = "\(OutboxSQL.literal(table))::regclass"
        return """
            \(relation)::oid || ARRAY(
                SELECT refobjid FROM pg_depend
                WHERE classid = 'pg_rewrite'::regclass AND refclassid = 'pg_class'::regclass
                    AND objid = (SELECT oid FROM pg_rewrite WHERE ev_class = \(relation) AND rulename = '_RETURN'))
            """
    }

    /// Describes the sequence that belongs to the table, or to a table behind the view: its version, its data file, and
    /// whether `TRUNCATE … RESTART IDENTITY` has made that file.
    ///
    /// That command gives new files to the sequence and to the TOAST table of the table or of each partition, in one
    /// transaction. An `ALTER TABLE` that rewrites the table creates another TOAST table instead, whose file is named
    /// after its OID. `CLUSTER` with `ALTER SEQUENCE` gives new files to both too, but also updates the row in
    /// `pg_sequence`.
    private var sequence: String {
        """
        SELECT min((
            SELECT pg_sequence.xmin::text || (SELECT relpersistence::text FROM pg_class WHERE oid = seqrelid)
                || ':'::text || pg_relation_filenode(seqrelid) || ':'::text || EXISTS (
                    SELECT FROM pg_class AS toast
                    WHERE toast.oid = ANY (ARRAY(
                            SELECT reltoastrelid FROM pg_class WHERE oid = ANY (
                                owned.refobjid || ARRAY(SELECT relid::oid FROM pg_partition_tree(owned.refobjid)))))
                        AND toast.relfilenode <> toast.oid AND NOT toast.xmin = pg_sequence.xmin
                        AND toast.xmin = (SELECT xmin FROM pg_class WHERE oid = seqrelid))
            FROM pg_sequence WHERE seqrelid = owned.objid))
        FROM pg_depend AS owned
        WHERE classid = 'pg_class'::regclass AND refclassid = 'pg_class'::regclass
            AND refobjid = ANY (\(relations))
        """
    }

    /// Whether the server is in recovery, the table has another reader and the payload is jsonb, and then the parts of
    /// `OutboxColumns`. It follows the page, whose lock keeps the columns from changing.
    private func facts(hasOtherReader: String) -> String {
        """
        SELECT pg_is_in_recovery(), \(hasOtherReader), bool_or(attname = 'payload' AND atttypid = 'jsonb'::regtype),
            coalesce((\(sequence)), ''),
            (SELECT min(relation::bigint) FROM unnest(\(relations)) AS relation),
            string_agg(atttypid || ':' || atttypmod, ',' ORDER BY attname),
            string_agg(xmin::text, ',' ORDER BY attname)
        FROM pg_attribute WHERE attrelid = \(OutboxSQL.literal(table))::regclass
            AND attname IN ('created_at', 'method', 'payload');
        """
    }
}

extension OutboxRequest {
    /// How much of a payload is read. The spaces in the text of jsonb can add half.
    fileprivate var fetchedBytes: Int { payloadLimit + payloadLimit / 2 }
    /// A payload that takes more than this in PostgreSQL's own format is too large as text too, and converting it could
    /// outlast the statement's timeout.
    fileprivate var hopelessBytes: Int { max(16 << 20, 16 * fetchedBytes) }
}
