import Primitives
import Testing

@testable import ClusterConfiguration

/// Each row of a table is `settings => outcome`, with semicolons for line breaks. `<n>` is a secret of n bytes.
@Suite struct CombinationTests {
    private typealias Observation = (ClusterConfiguration) -> [String]
    private static let exposed = "node = [{ id = 'a', data_dir = 'd', host = '192.0.2.1', resp_port = 0 }]"

    private func load(_ settings: Substring, after common: String = "") throws -> ClusterConfiguration {
        var text = "\(common); \(settings)".replacing("; ", with: "\n")
        if !text.contains("node = ") { text = "node = [{ id = 'a', data_dir = 'd' }]\n" + text }
        for count in 15...17 { text.replace("<\(count)>", with: "'\("abcdefghijklmnopq".prefix(count))'") }
        return try ClusterConfiguration.load(text: text, path: "c", environment: [:])
    }

    /// Without `observe`, the outcome is the last part of each refused key.
    private func check(after common: String = "", _ table: String, observe: Observation = { _ in [] }) throws {
        for row in table.split(separator: "\n") {
            let parts = row.split(separator: " =>", omittingEmptySubsequences: false)
            var found: [String]
            do { found = observe(try load(parts[0], after: common)) } catch let error as ConfigurationError {
                found = error.problems.map { String($0.keyPath.split(separator: ".").last ?? "not TOML") }
            }
            #expect(found.joined(separator: " ") == String(parts[1].dropFirst()), "\(row)")
        }
    }

    @Test("settings that contradict each other are refused, from the exact bound on")
    func refusals() throws {
        let general = """
            cluster.id = '01234567-89AB-cdef-0123-456789abcdef' =>
            cluster.id = '0123456789abcdef0123456789abcdeg' => id
            admin.host = 'a:1' => host
            admin.host = '::' => password
            admin.host = 'admin.internal' => password
            admin.host = '::1' =>
            admin.host = '*'; node = [{ id = 'a', data_dir = 'd', admin_port = 0 }] =>
            admin = { host = '*', password = <16>, read_password = <15> } => read_password
            admin = { host = '0.0.0.0', password = <15> } => password
            admin.own_roles = ['o'] => own_roles
            admin.read_roles = ['r'] => read_roles
            admin.operate_roles = ['o']; auth.token_keys = 'k' =>
            admin = { read_messages = ['sre', 'x'], publish_messages = ['role:'] } => read_messages publish_messages
            admin.read_messages = ['password', 'read_password', 'no_password', 'role:sre'] =>
            admin.client_key = 'k' => client_certificate
            admin = { client_certificate = 'c', tls = true } => client_key client_certificate tls
            tls.certificates = ['c'] => keys
            tls.required = true => certificates
            tls.client_ca = 'c' => certificates
            auth.user_header = 'U'; gateway.proxy_protocol = true => user_header origins
            auth.connect_url = 'http://b' => origins
            auth.refresh_url = 'b' => refresh_url origins
            auth = { refresh_url = 'http://b', connect_headers = [] } =>
            gateway = { rpc_url = 'http://b', rpc_headers = true } => origins
            gateway.rpc_routes = ['a=http://b', 'a=http://c', 'a:b=http://b', '=http://b'] => rpc_routes rpc_routes \
            rpc_routes
            http_client.proxy = 'proxy:3128' => proxy
            limits.reserved_share = 0.1 => reserved_roles
            limits.idle_timeout = '30s' => idle_timeout
            limits = { max_size = '4MiB', write_limit = '8MiB' }; log.wal_file_size = '16MiB' =>
            limits = { max_size = '5MiB', write_limit = '10MiB' }; log.wal_file_size = '19MiB' => tail_ring_bytes \
            wal_file_size
            raft = { max_inflight_bytes = 262143, max_uncommitted_bytes = 131071 } => max_inflight_bytes \
            max_uncommitted_bytes
            raft = { tick_ms = 100, election_ms = 300, control_election_ms = 300, max_inflight_bytes = 262144 } =>
            raft = { tick_ms = 101, control_election_ms = 599 } => heartbeat_ms control_election_ms
            raft.tick_ms = 0; limits.slow_timeout = 5; limits.http_head = 0 => slow_timeout http_head tick_ms
            cluster.name = ''; auth.origins = ['a', 'a']; heartbeat = 1 => name origins heartbeat
            api_key = [{ name = 'a', key = 'k' }, { name = 'a', key = 'k' }, { name = 'b' }] => name key key
            auth.api_key = 'k'; api_key = [{ name = 'a', key = 'k' }] => key
            lifecycle = { stream = 's', vacated_delay = '1s' } => stream vacated_delay
            lifecycle = { room = 'r', stream = 's' }; keys.partitions = 0 => stream
            lifecycle.room = 'r'; mirror = [{ key_prefix = 'k', room = 'r' }]; keys.partitions = 0 => mirror room
            webhook = [{ name = 'a b', url = 'b', secret = <15> }] => secret name url room
            pusher_app = [{ id = 'a/b', key = 'k k', secret = 's' }] => id key
            key_category = [{ prefix = 'a', patterns = ['a{x}:{x}'], ttl = '1m', max_ttl = '1m' }] => patterns
            key_category = [{ prefix = 'a{x}', depends_on = ['u{x}'] }] => depends_on
            gossip = { discovery = 'all', enabled = false }; cluster.replication_factor = 1 => discovery
            gossip.discovery = 'all:1' => discovery
            region.initial_role = 'standby' => peers
            region = { peers = ['w'], secret = <16> } => address tls_ca tls_certificate tls_key
            region.tls_key = '"k":' => tls_key
            cluster.id = '0123456789abcdef0123456789abcde' => id
            cluster.threads = 257; cluster.name = "a\\u007f"; auth.origins = [''] => threads name origins
            limits = { slow_timeout = '99ms', close_timeout = '0s', http_head = 1023 } => slow_timeout close_timeout \
            http_head
            limits.idle_timeout = '30001ms'; liveness.suspect_ms = 200; raft.max_uncommitted_bytes = 131072 =>
            limits.idle_timeout = '0s'; gossip = { probe_timeout = '250ms', down_after = '500ms' } =>
            raft.election_ms = 299; liveness.suspect_ms = 199 => election_ms suspect_ms
            limits = { max_size = 4096, write_limit = 8191 } => write_limit
            limits.room_name_bytes = 12; namespace = [{ prefix = '123456789012' }, { prefix = '1234567890123' }] => \
            prefix
            cluster.replication_factor = 2; gossip.enabled = false => replication_factor
            resp.replica_port_offset = 59156 =>
            resp.replica_port_offset = 59157 => replica_port_offset
            auth = { connect_url = 'b', connect_headers = ['COOKIE'] } => connect_url origins
            auth = { connect_url = 'http://b', connect_headers = [], stage = 'upgrade' } =>
            gateway.rpc_url = 'b'; auth.token_keys = 'ftp://k' => rpc_url token_keys
            admin.read_roles = ['r']; tls = { certificates = ['c'], keys = ['k', 'l'], client_ca = 'a' } => keys
            lifecycle.room = 'r'; namespace = [{ prefix = 'r', class = 'best_effort' }] => room
            auth.webhook_secret = <16>; lifecycle.room = 'r'; [[webhook]]; name = 'w'; url = 'http://b'; \
            [[webhook]]; name = 'w'; url = 'http://b' => name
            cluster.secondary_secret = <16>; [region]; peers = ['w']; secret = <16>; secondary_secret = <15> => \
            address secret secondary_secret tls_ca tls_certificate tls_key
            [[pusher_app]]; id = 1; key = 'k'; secret = 's'; webhook_url = 'http://b'; \
            [[namespace]]; prefix = '$webhook:pusher:'; class = 'best_effort' => webhook_url
            """
        try check(general)
        let beyondLoopback = """
            cluster.secret = <16>; auth.token_secret = <16> =>
            cluster = { secret = <16>, secondary_secret = <15> }; auth.token_secret = <15> => secondary_secret \
            token_secret
            cluster.mode = 'standalone'; auth.default_access = 'deny'; admin = { host = '::', password = <16> } \
            => required tls
            """
        try check(after: Self.exposed, beyondLoopback)
        let namespace = """
            key_ttl = '1s'; max_keys = 1; client_key = 'user_id' => key_ttl max_keys client_key
            coalesce = true => coalesce
            client_edits = true; max_folded_size = '2MiB' => client_edits max_folded_size
            editable = true; client_edits = true; max_folded_size = '2MiB' =>
            editable = true; keyed = true => editable
            editable = true; class = 'best_effort' => editable
            editable = true; auto_cache_recover = true => editable
            keyed = true; class = 'best_effort'; ack_timeout = '1s' => ack_timeout keyed
            keyed = true; auto_cache_recover = true; message_ttl = '1s' => auto_cache_recover message_ttl
            class = 'best_effort'; force_recovery_mode = 'cache' => force_recovery_mode
            keyed = true; client_key = 'client_id' => client_key
            presence_data = 1; lifecycle = true; dead_letter_room = 'd' => dead_letter_room presence_data lifecycle
            ack_timeout = '1s'; dead_letter_room = 'd'; max_message_size = '64KiB' =>
            ack_timeout = '1s'; dead_letter_room = 'a:d'; keyed = true => dead_letter_room
            ack_timeout = '1s'; dead_letter_room = 'd'; [lifecycle]; room = 'd' => dead_letter_room
            ack_timeout = '1s'; dead_letter_room = 'd'; [[namespace]]; prefix = 'd'; class = 'best_effort' => \
            dead_letter_room
            subscribe_url = 'b'; sub_refresh_url = 'b'; publish_url = 'b' => subscribe_url sub_refresh_url publish_url \
            origins
            """
        try check(after: "[[namespace]]; prefix = 'a'", namespace)
    }

    @Test("keys from a URL need an issuer or an audience, because other customers' tokens may be signed with them")
    func sharedKeys() throws {
        let table = """
            auth.token_keys = 'https://idp.example/keys' => token_issuer
            auth = { token_keys = 'https://idp.example/keys', token_issuer = 'shop' } =>
            auth = { token_keys = 'https://idp.example/keys', token_audience = 'shop' } =>
            auth.token_keys = 'keys.json' =>
            """
        try check(table)
    }

    @Test("client certificates are not demanded on a port that other machines can use without TLS")
    func clientCertificates() throws {
        let mutual = "cluster.mode = 'standalone'; tls.certificates = ['c']; tls.keys = ['k']; tls.client_ca = 'a'"
        let table = """
            tls.required = false => required
            tls.required = true =>
            tls.required = true; admin = { host = '::', password = <16> } =>
            tls.client_certificates = 'optional' =>
            tls.allow_plaintext = true =>
            """
        try check(after: "\(Self.exposed); \(mutual)", table)
        try check(after: mutual, "tls.required = false =>")
    }

    @Test("Redis mode refuses what only a cluster can do, and a pool that cannot work")
    func redisMode() throws {
        let table = """
            limits = { cluster_connections_per_user = 1, cluster_publishes_per_user = 1 } => \
            cluster_connections_per_user cluster_publishes_per_user
            [[role]]; name = 'r'; cluster_connections = 1; cluster_connections_per_user = 1 => cluster_connections \
            cluster_connections_per_user
            [[role]]; name = 'r'; cluster_publishes_per_user = 1; connections = 1 => cluster_publishes_per_user
            [[namespace]]; prefix = 'a'; cluster_connections = 1; cluster_publish_rate = 1 => cluster_connections \
            cluster_publish_rate
            [[namespace]]; prefix = 'a'; keyed = true; report = true => keyed report
            lifecycle.room = 'r'; region.peers = ['w'] => room peers address secret tls_ca tls_certificate tls_key
            [[pusher_app]]; id = 1; key = 'k'; secret = 's'; subscription_count = true; webhook_url = 'http://b' => \
            subscription_count webhook_url
            redis = { sentinels = ['a:1'], replicas = ['b:1'], tls_key_file = '"kty"' } => tls_key_file url \
            tls_cert_file replicas
            redis = { max_connections = 4, pool_size = 4, pool_min = 4 } =>
            redis = { max_connections = 4, pool_size = 4, stream_readers = 2, retry_base = '30s' } => max_connections
            redis = { max_connections = 4, pool_size = 4, pool_min = 5, wait_replicas = 1 } => max_connections pool_min
            """
        try check(after: "cluster.backplane = 'redis'", table)
    }

    @Test("questionable settings get a warning, which begins with the setting")
    func warnings() throws {
        let table = """
            admin = { host = '::', read_password = <16> } =>
            cluster = { replication_factor = 4, secondary_secret = 's ' } => cluster.secondary_secret \
            cluster.replication_factor
            admin = { password = 's ', read_password = ' s' }; resp.password = '`s`' => admin.password \
            admin.read_password resp.password
            auth = { api_key = 's ', webhook_secret = 's ', hook_key = 's ' } => auth.api_key auth.webhook_secret \
            auth.hook_key
            api_key = [{ name = 'a', key = 's ', prefixes = ['a*'] }] => api_key[0].key API
            api_key = [{ name = 'a', key = 's' }]; gateway.rpc_url = 'http://b' => hooks
            auth.api_key = 's'; gateway.rpc_url = 'http://b' => hooks
            api_key = [{ name = 'a', key = 's' }]; gateway.rpc_url = 'http://b'; auth.hook_key = 'h' =>
            webhook = [{ name = 'w', url = 'http://b', room = '$lifecycle', secret = <16> }] => webhook
            cluster.backplane = 'redis'; redis = { topology = 'cluster', wait_replicas = 1 } => redis.servers
            """
        try check(table) { $0.warnings.map { String($0.prefix { $0 != " " }) }.filter { $0 != "1" } }
    }

    @Test("the production check covers every secret, backend and proxy")
    func openings() throws {
        let closed = """
            \(Self.exposed); cluster.secret = <16>; auth.token_secret = <16>; auth.api_key = <17>; \
            auth.origins = ['https://example.org']; admin.password = <16>; \
            tls = { certificates = ['c'], keys = ['k'], required = true }
            """
        let table = """
            cluster.secondary_secret = 'abcabcabcabcabcabc' => cluster.secondary_secret
            gossip.discovery = 'all' => mesh.tls_certificate
            cluster.secondary_secret = 'abcdabcdabcdabcd' =>
            [[namespace]]; prefix = 'a'; publish_url = 'http://b' => namespace[prefix "a"].publish_url
            auth.refresh_url = 'http://b' => auth.refresh_url
            gateway.trusted_proxies = ['192.0.2.0/24', '2001:db8::/48', '172.16.0.0/12'] =>
            gateway.trusted_proxies = ['192.0.2.0/23', '2001:db8::/47'] => gateway.trusted_proxies \
            gateway.trusted_proxies
            api_key = [{ name = 'a', key = <15> }, { name = 'b', key = <16> }] => api_key[0].key api_key[1].key
            [[webhook]]; name = 'w'; room = 'r'; url = 'http://b'; secret = 'openssl rand -hex' => webhook[0].secret \
            webhook[0].url
            auth.webhook_secret = 'openssl rand -hex'; [[webhook]]; name = 'w'; room = 'r'; url = 'https://b' => \
            auth.webhook_secret
            [[pusher_app]]; id = 1; key = <16>; secret = <17>; previous_secret = <16> => pusher_app[0].previous_secret
            """
        try check(after: closed, table) { $0.listenerOpenings.map(\.key) }
    }

    @Test("a changed table is a difference, and nodes compare whatever decides what a client may do")
    func comparison() throws {
        let usual = try load("")
        let table = """
            auth = { token_secret = 's', api_key = 's' }; resp.password = 's' => auth.api_key auth.token_secret \
            resp.password
            auth = { default_access = 'deny', token_audience = 'a', token_issuer = 'i', origins = ['*'] } => \
            auth.default_access auth.origins auth.token_audience auth.token_issuer
            auth.default_access = 'allow' => auth.default_access.allow
            log.sync = 'never'; keys.sync = 'never'; limits.max_size = 999; limits.max_queue = 1 => keys.sync \
            limits.max_size log.sync
            [[namespace]]; prefix = ''; subscribe_roles = ['r']; publish_roles = ['r']; anonymous_publish = true => \
            namespace.anonymous_publish namespace.publish_roles namespace.subscribe_roles
            """
        try check(table) {
            $0.comparedValues.filter { [usual = usual.comparedValues] in usual[$0] != $1 }.keys.sorted()
        }
        for (name, fixed, varying) in [
            ("api_key", "name = 'a'", "key = '?'"), ("api_key", "name = 'a'; key = 'k'", "prefixes = ['?']"),
            ("mirror", "room = 'r'", "key_prefix = '?'"), ("role", "name = 'r'", "cluster_connections = ?"),
            ("postgres_outbox", "url = 'host=db'", "batch_size = ?"),
            ("pusher_app", "id = 1; key = 'k'", "secret = '?'"),
            ("webhook", "name = 'w'; room = 'r'; url = 'http://b'", "secret = '0123456789abcdef?'"),
        ] {
            let one = try load("[[\(name)]]; \(fixed); \(varying.replacing("?", with: "1"))")
            let other = try load("[[\(name)]]; \(fixed); \(varying.replacing("?", with: "2"))")
            let isListed = one.lines.contains { $0.hasPrefix(name + "[") }
            let isCompared = one.comparedValues != other.comparedValues
            #expect(one.differences(from: other) == [name] && isListed && isCompared, "\(name): \(varying)")
        }
    }

    @Test("the listeners, the audit of rooms and the webhooks of Pusher apps follow from other settings")
    func derived() throws {
        let ports = """
            resp.replica_port_offset = 1 => 8000 6379 7946 9000 7947 6380
            cluster.mode = 'standalone' => 8000 6379 9000
            cluster.backplane = 'redis' => 8000 9000
            """
        try check(ports) { $0.activeListeners.map { "\($0.port)" } }
        let audits = """
            class = 'retained' => true
            class = 'guaranteed' => false
            class = 'retained'; [admin]; audit_rooms = false => false
            """
        try check(after: "[[namespace]]; prefix = 'a'", audits) { ["\($0.auditsRooms)"] }
        let webhooks = """
            webhook_events = ['cache_miss'] =>
            webhook_url = 'http://b'; webhook_events = ['cache_miss'] => $pusher:webhook/1
            webhook_url = 'http://b'; webhook_events = ['member_added'] => $pusher:webhook/@lifecycle
            webhook_url = 'http://b'; [lifecycle]; room = 'own' => own $pusher:webhook/1
            """
        try check(after: "[[pusher_app]]; id = 1; key = 'k'; secret = 's'", webhooks) { $0.allWebhooks.map(\.room) }
        let cluster = try load("cluster.id = '01234567-89AB-cdef-0123-456789abcdef'").cluster
        #expect(["f", "0"].map { cluster.accepts(id: "0123456789abcdef0123456789abcde" + $0) } == [true, false])
        #expect(try load("keys.max_memory = '2mb'").keys.maxMemory == 2 << 20)
    }

    @Test("UTF-16 needs no byte order mark, and a directory or a binary key is not read as text")
    func files() throws {
        #expect(try [[97, 0, 98, 0], [0, 97, 0, 98]].map(FileText.decode) == ["ab", "ab"])
        #expect { try FileText.decode([0x30, 0x82, 1]) } throws: { "\($0)".contains("in DER") }
        #expect { try ClusterConfiguration.readFile("/") } throws: { "\($0)" == "/: Is a directory" }
    }

    @Test("texts, lists and arrays of tables are accepted up to their limits")
    func limits() {
        let (webhook, outbox) = ("name='?',url='http://b',room='r',secret=<16>", "[[postgres_outbox]]; url='host=db'")
        let headers = "[[webhook]]; name='w'; url='http://b'; room='r'; secret=<16>; headers"
        let key = String(repeating: "a", count: 63)
        // The unit is repeated in place of %, with its number in place of ?.
        let cases: [(template: String, unit: String, limit: Int)] = [
            ("cluster.name='%'", "a", 64), ("auth.api_key='%'", "a", 4096), ("[heartbeat.%]", "a", 64),
            ("auth.origins=['%']", "a", 255), ("auth.origins=[%]", "'?',", 64), ("role=[%]", "{name='?'},", 1024),
            ("key_category=[%]", "{prefix='?'},", 256), ("mirror=[%]", "{key_prefix='k',room='?'},", 64),
            ("webhook=[%]", "{\(webhook)},", 64), ("postgres_outbox=[%]", "{url='host=?',name='?'},", 64),
            ("\(outbox); table='%'", "a", 63), ("limits.room_name_bytes=12; \(outbox); failed_room='%'", "a", 12),
            ("\(headers)={a='1'%}", ",h?='1'", 31), ("\(headers)={%='1'}", "a", 255),
            ("\(headers)={a='%'}", "a", 4096), ("gossip.keys='\(key)f%'", ",\(key)?", 7),
            ("resp.announce=[%]", "{node='?'},", 1024),
        ]
        for (template, unit, limit) in cases {
            let units: [String] = (0...limit).map { unit.replacing("?", with: String($0)) }
            for count in [limit, limit + 1] {
                let text: String = template.replacing("%", with: units.prefix(count).joined())
                let isAccepted = (try? load(text[...])) != nil
                #expect(isAccepted == (count == limit), "\(template): \(count)")
            }
        }
    }

    @Test("ports, statuses and numbers of nodes are refused only beyond their bounds")
    func bounds() throws {
        let two = "{ id = 'a', data_dir = 'd' }, { id = 'b', data_dir = 'd', host = 'b', bind = '::1' }"
        let table = """
            node = [\(two)]; gossip.max_members = 2; cluster.threads = 256 =>
            node = [\(two), { id = 'c', data_dir = 'd', host = 'c', bind = '::1' }]; gossip.max_members = 2 => \
            max_members
            node = [\(two)]; gossip.discovery = 'all' => discovery
            node = [{ id = 'a', data_dir = 'd', mesh_port = 65534 }]; gossip.seeds = ['b:65535'] =>
            gossip.seeds = ['b:65536', 'localhost:9000', 'localhost:6379', '10.0.1'] => seeds seeds seeds seeds
            resp = { replica_port_offset = 1, announce = [{ node='a', resp_port = 65534 }] } =>
            [heartbeat.''] => heartbeat
            """
        try check(table)
        let webhook = """
            give_up_on = [300, 599] =>
            give_up_on = [299] => give_up_on
            give_up_on = [600] => give_up_on
            headers = { A = '' } => A
            headers = { A = "\\u007f" } => A
            """
        try check(after: "[[webhook]]; name = 'w'; url = 'http://b'; room = 'r'; secret = <16>", webhook)
    }
}
