import HTTP
import Testing

@Suite("Addresses of HTTP servers")
struct HTTPURLTests {
    @Test(
        "a URL is split into its parts",
        arguments: [
            ("https://example.org", "example.org", "/"), ("http://a:8080/x/y?z=1#top", "a:8080", "/x/y?z=1"),
            ("HTTPS://[::1]:443?q", "[::1]", "/?q"), ("http://127.0.0.1:80/", "127.0.0.1", "/"),
            ("http://a:65535", "a:65535", "/"),
        ]
    )
    func parts(_ text: String, _ authority: String, _ target: String) {
        let url = HTTPURL(text)
        #expect(url?.authority == authority && url?.target == target)
        #expect(url?.isSecure == text.lowercased().hasPrefix("https"))
    }

    @Test(
        "a redirect leads to another path or to another server",
        arguments: [
            ("/new/", "http://a:8080/new/"), ("new", "http://a:8080/x/new"), ("?z=2", "http://a:8080/x/y?z=2"),
            ("//b/z", "http://b/z"), ("https://a/x", "https://a/x"), ("/x?to=http://b", "http://a:8080/x?to=http://b"),
            ("mailto:ann", nil), ("/a b", nil),
        ]
    )
    func redirects(_ location: String, _ expected: String?) throws {
        let url = try #require(HTTPURL("http://a:8080/x/y?z=1"))
        #expect(url.following(location) == expected.flatMap { HTTPURL($0) })
    }

    @Test("a user and password become a header, and stay out of everything that is shown")
    func credentials() throws {
        let url = try #require(HTTPURL("http://ann:open%40sesame@[::1]/in?to=a@b"))
        #expect(url.basicAuthorization == "Basic YW5uOm9wZW5Ac2VzYW1l")
        #expect(url.origin == "http://[::1]:80" && url.authority == "[::1]" && url.target == "/in?to=a@b")
        #expect(HTTPURL("http://a%@b")?.basicAuthorization == "Basic YSU6")
        #expect(HTTPURL("ws://u:p@a", scheme: "ws") == nil)
    }

    @Test(
        "invalid URLs are refused",
        arguments: [
            "", "example.org", "ftp://a", "http://", "http://a:0", "http://a:b", "http://a:99999", "http://u:p@",
            "http://[::1",
            "http://a b", "http://ä",
        ]
    )
    func others(_ text: String) { #expect(HTTPURL(text) == nil) }
}
