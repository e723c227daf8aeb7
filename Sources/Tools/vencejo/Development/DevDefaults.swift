/// The settings of `vencejo dev` that a developer's own file may replace.
enum DevDefaults {
    /// A node that starts at once, needs little, and stops without waiting for its clients.
    static let node = """
        [cluster]
        mode = "standalone"
        partitions = 4
        threads = 1
        io_uring = false
        busy_polling = false

        [raft]
        tick_ms = 10

        [log]
        wal_file_size = "8MiB"
        min_free_disk = "16MiB"

        [drain]
        budget = "0s"
        delay = "0s"

        [admin]
        read_messages = ["password", "no_password"]
        publish_messages = ["password", "no_password"]

        [tls]
        allow_plaintext = true
        """

    /// Every feature that rooms can have together, and the manual's namespaces for the others. A file with namespaces
    /// replaces all of this, so that its permissions are those of production.
    static let application = """
        [auth]
        default_access = "allow"
        api_error_mode = "reply"

        [lifecycle]
        room = "$lifecycle"

        [[namespace]]
        prefix = ""
        store_redis_publishes = false
        \(everyFeature)

        [[namespace]]
        prefix = "lobby"
        \(everyFeature)

        [[namespace]]
        prefix = "orders"
        ack_timeout = "30s"
        dead_letter_room = "failed-orders"
        \(everyFeature)

        [[namespace]]
        prefix = "board:"
        keyed = true
        \(open)

        [[namespace]]
        prefix = "pointers:"
        keyed = true
        client_key = "client_id"
        key_ttl = "30s"
        coalesce = true
        \(open)

        [[namespace]]
        prefix = "ws_broadcast"
        class = "best_effort"
        \(open)
        """

    private static let open = """
        anonymous_subscribe = true
        anonymous_publish = true
        """

    private static let everyFeature = """
        \(open)
        presence = true
        presence_data = "1KiB"
        join_leave = true
        lifecycle = true
        editable = true
        client_edits = true
        delta = true
        compression = true
        report = true
        """

    /// Pages that this machine serves. `null`, the origin of local files, is missing: any site can have it in a frame.
    static let origins = ["http", "https"].flatMap { scheme in
        ["localhost", "*.localhost", "127.0.0.1"].flatMap { ["\(scheme)://\($0)", "\(scheme)://\($0):*"] }
    }
}
