import ClusterConfiguration
import Testing

@Suite struct PostgresOutboxSettingsTests {
    private func load(_ settings: String, url: String = "postgresql://u:hunter2@db/shop") throws -> ClusterConfiguration
    {
        let text = """
            node = [{ id = "a", data_dir = "d" }]
            namespace = [{ prefix = "ticks", class = "best_effort" }, { prefix = "board", keyed = true }]
            [[postgres_outbox]]
            \(settings)
            """
        return try ClusterConfiguration.load(text: text, path: "c", environment: ["VENCEJO_POSTGRES_OUTBOX_0_URL": url])
    }

    @Test("an outbox's names follow from its table, and its URL is neither printed nor compared between nodes")
    func defaults() throws {
        let (one, other) = (try load("table = 'app.Out'"), try load("table = 'app.Out'", url: "host=db"))
        let outbox = one.postgresOutboxes[0]
        #expect([outbox.name, outbox.channel, outbox.failedRoom] == ["app.Out", "Out", "$outbox-failed:app.Out"])
        #expect(!"\(one.lines) \(one)".contains("hunter2"))
        #expect(one.comparedValues == other.comparedValues)
        #expect(one.differences(from: other) == ["postgres_outbox"])
    }

    @Test(
        "an outbox that cannot work is refused, without showing its password",
        arguments: [
            ("table = 'a.b.c'", "host=db", "[0].table"), ("table = 'a.'", "host=db", "[0].table"),
            ("failed_room = 'ticks'", "host=db", "[0].failed_room"),
            ("failed_room = 'board'", "host=db", "[0].failed_room"),
            ("[[postgres_outbox]]\nurl = 'host=other'", "host=db", "[1].name"),
            ("[[postgres_outbox]]\nurl = 'host=db'\nname = 'b'", "host=db", "[1].table"),
            ("[[postgres_outbox]]\nurl = 'host=db'\ntable = 'public.vencejo_outbox'", "host=db", "[1].table"),
            ("[[postgres_outbox]]\nname = 'b'", "host=db", "[1].url"),
            ("", "postgresql+psycopg://u:hunter2@db/shop?sslmode=require", "[0].url"),
            ("", "postgresql://u:a@hunter2@db", "[0].url"), ("", "postgresql://u:a/hunter2@db", "[0].url"),
            ("[cluster]\nbackplane = 'redis'", "host=db", ": not available in Redis mode"),
        ]
    )
    func refusals(settings: String, url: String, key: String) {
        let error = #expect(throws: ConfigurationError.self) { try load(settings, url: url) }
        let text = error?.description ?? ""
        #expect(text.contains("postgres_outbox" + key) && !text.contains("hunter2"), "\(text)")
    }

    @Test("several standalone nodes cannot share an outbox")
    func standalone() {
        let text = """
            node = [{ id = "a", data_dir = "a" }, { id = "b", data_dir = "b", host = "127.0.0.2" }]
            postgres_outbox = [{ url = "host=db" }]
            cluster.mode = "standalone"
            """
        let error = #expect(throws: ConfigurationError.self) {
            try ClusterConfiguration.load(text: text, path: "c", environment: [:])
        }
        #expect(error?.description.contains("each other's rows") == true, "\(String(describing: error))")
    }
}
