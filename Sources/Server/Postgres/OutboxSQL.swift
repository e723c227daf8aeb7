import PostgresOutbox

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

    /// Creates Centrifugo's table, its trigger and `vencejo_publish`. It may be run again.
    package func schema(channel: String) -> String {
        var quote = "$$"
        while table.utf8.firstRange(of: quote.utf8) != nil { quote = "$_" + quote.dropFirst() }
        return """
            CREATE TABLE IF NOT EXISTS \(table) (
                id bigserial PRIMARY KEY,
                method text NOT NULL,
                payload jsonb NOT NULL,
                partition integer NOT NULL DEFAULT 0,
                created_at timestamptz NOT NULL DEFAULT now()
            );

            CREATE OR REPLACE FUNCTION \(qualifier)vencejo_notify() RETURNS trigger LANGUAGE plpgsql AS $$
            BEGIN
                PERFORM pg_notify(TG_ARGV[0], '');
                RETURN NULL;
            END $$;

            CREATE OR REPLACE TRIGGER vencejo_notify AFTER INSERT ON \(table)
                FOR EACH STATEMENT EXECUTE FUNCTION \(qualifier)vencejo_notify(\(OutboxSQL.literal(channel)));

            CREATE OR REPLACE FUNCTION \(qualifier)vencejo_publish(channel text, data jsonb) RETURNS void
            LANGUAGE plpgsql AS \(quote)
            BEGIN
                INSERT INTO \(table) (method, payload)
                VALUES ('publish', jsonb_build_object('channel', channel, 'data', data));
            END \(quote);
            """
    }

    /// A queue's statistics are always stale, so the planner is left no choice but the primary key. Row-level
    /// security gives an error instead of hiding rows.
    private static let begin = """
        BEGIN ISOLATION LEVEL READ COMMITTED; SET LOCAL statement_timeout = '10s'; SET LOCAL lock_timeout = '2s';
        SET LOCAL enable_seqscan = off; SET LOCAL enable_bitmapscan = off; SET LOCAL enable_sort = off;
        SET LOCAL enable_indexscan = on; SET LOCAL jit = off; SET LOCAL row_security = off;
        """

    /// A column in UTF-8. A database without an encoding may hold invalid text, which must not fail the whole read.
    private static func bytes(_ column: String) -> String {
        let encoding = "CASE getdatabaseencoding() WHEN 'SQL_ASCII' THEN 'SQL_ASCII' ELSE 'UTF8' END"
        return "convert_to(coalesce(\(column)::text, ''), \(encoding))"
    }

    /// The binary format depends on no setting. Receipts in the log hold these digests, so this must never change.
    private static func digest(method: String, payload: String) -> String {
        "substr(sha256(record_send(ROW(id::bigint, created_at, \(method), \(payload)))), 1, 16)"
    }

    /// Deletes in one transaction, and reads in the next. The first row of the result has the lowest ID, and in place
    /// of `is_cut`, whether the server is in recovery.
    ///
    /// The read steps from row to row, so that the server stops converting payloads once it has enough bytes.
    /// PostgreSQL 14 hashes the array of `= ANY`, but not that of `<> ALL`.
    func exchange(_ request: OutboxRequest) -> String {
        let (method, payload) = (OutboxSQL.bytes("method"), OutboxSQL.bytes("payload"))
        func array(_ elements: [String]) -> String { "'{" + elements.joined(separator: ",") + "}'" }
        let digests = request.deleting.map { $0.digest.map { OutboxSQL.hexadecimal[Int($0)] }.joined() }
        let delete = """
            \(OutboxSQL.begin) SET LOCAL synchronous_commit = on;
            DELETE FROM \(table) WHERE id = ANY (\(array(request.deleting.map { String($0.id) }))::bigint[])
                AND encode(\(OutboxSQL.digest(method: method, payload: payload)), 'hex') = ANY (\(array(digests)));
            COMMIT;
            """
        return """
            \(request.deleting.isEmpty ? "" : delete) \(OutboxSQL.begin)
            WITH RECURSIVE "outbox.page" (n, total, id, is_cut, digest, method, payload, age) AS (
                SELECT 0, 0::bigint, (SELECT id::bigint FROM \(table) AS t ORDER BY t.id LIMIT 1),
                    pg_is_in_recovery(), ''::bytea, ''::bytea, ''::bytea, 0::bigint
                UNION ALL
                SELECT n + 1, total + length(next.payload), next.*
                FROM "outbox.page" AS last, LATERAL (
                    SELECT id::bigint, length(payload) > \(request.payloadLimit),
                        \(OutboxSQL.digest(method: "method", payload: "payload")),
                        substr(method, 1, 255), substr(payload, 1, \(request.payloadLimit)) AS payload,
                        (1000 * least(1e12, greatest(0,
                            extract(epoch FROM now()) - extract(epoch FROM created_at::timestamptz))))::bigint
                    FROM (
                        SELECT id, created_at, \(method) AS method, \(payload) AS payload FROM \(table) AS t
                        WHERE t.id >= last.id AND (t.id > last.id OR last.n = 0)
                            AND (t.id = ANY (\(array(request.skipping.map { String($0) }))::bigint[])) IS NOT TRUE
                        ORDER BY t.id LIMIT 1
                    ) AS found
                ) AS next
                WHERE n < \(request.limit) AND (n = 0 OR total <= \(request.bytes))
            )
            SELECT id, is_cut, digest, method, payload, age FROM "outbox.page"
            WHERE n <= 1 OR total <= \(request.bytes) ORDER BY n;
            COMMIT
            """
    }

    private static let hexadecimal = (256..<512).map { String(String($0, radix: 16).dropFirst()) }
}
