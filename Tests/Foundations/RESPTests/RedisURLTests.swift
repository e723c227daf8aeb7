import RESP
import Testing

@Suite struct RedisURLTests {
    @Test("the default, credentials, rediss, database and address forms")
    func parts() throws {
        let plain = try RedisURL("redis://localhost:6379/0")
        #expect(plain.namedDatabase == 0 && plain.host == "localhost" && plain.port == 6379)
        #expect(try RedisURL("redis://localhost:6379/") == RedisURL())
        #expect(try RedisURL("redis://h:65535/65535").database == 65535)
        #expect(try RedisURL("redis://") == RedisURL())
        let full = try RedisURL("rediss://ann:p%40ss%3a%2F@cache.example:7001/12")
        #expect(full.isTLS && full.host == "cache.example" && full.port == 7001 && full.database == 12)
        #expect(full.user == "ann" && full.password == "p@ss:/")
        let old = try RedisURL("redis://:secret@10.0.0.1")
        #expect(old.user.isEmpty && old.password == "secret" && old.host == "10.0.0.1" && old.port == 6379)
        #expect(try RedisURL("redis://:a+b@c@h").password == "a+b@c")
        let six = try RedisURL("redis://[::1]:7000/3")
        #expect(six.host == "::1" && six.port == 7000 && six.database == 3)
    }

    @Test(
        "as in redis-py, the query overrides the path's database, but not the credentials before the @"
    )
    func query() throws {
        let url = try RedisURL("redis://cache/3?db=1&socket_timeout=2.5&client_name=a%20b+c&empty=&db=9")
        #expect(url.host == "cache" && url.database == 1)
        #expect(url.parameters.map(\.name) == ["socket_timeout", "client_name"])
        #expect(url.parameters.map(\.value) == ["2.5", "a b c"])
        let named = try RedisURL("redis://cache?username=ann&password=p%26w")
        #expect(named.user == "ann" && named.password == "p&w")
        let both = try RedisURL("redis://bob:secret@cache?username=ann&password=other")
        #expect(both.user == "bob" && both.password == "secret")
        #expect(try RedisURL("redis://cache/4?").database == 4)
    }

    @Test(
        "an invalid URL is refused without being quoted",
        arguments: [
            "localhost:6379", "http://localhost", "redis://host:0", "redis://host:99999", "redis://host:x",
            "redis://host/one", "redis://host/-1", "redis://user@host", "redis://a:b:c", "redis://[::1",
            "redis://h?db=one", "redis://h#1", "redis://h?db=%zz", "redis://ann@h?db=1",
            "redis://:%zz@h", "redis://:%ff@h", "redis://::1", "redis://h:65536", "redis://[::1]77",
        ]
    )
    func refusals(_ text: String) {
        do {
            _ = try RedisURL(text)
            Issue.record("\(text) was taken")
        } catch {
            #expect(!error.reason.contains(text))
        }
    }
}
