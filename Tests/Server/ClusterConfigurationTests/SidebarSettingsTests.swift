import ClusterConfiguration
import Testing

@Suite struct SidebarSettingsTests {
    @Test(
        "a setting that cannot work is refused with its reason",
        arguments: [
            "namespace = [{ prefix = 'a', read_markers = true, class = 'best_effort' }]": "stored and not keyed",
            "namespace = [{ prefix = 'a', read_markers = true, keyed = true }]": "stored and not keyed",
            "namespace = [{ prefix = 'a', leave_delay = '5s' }]": "needs presence",
            "cluster.backplane = 'redis'\nnamespace = [{ prefix = 'a', read_markers = true }]": "read_markers",
            "cluster.backplane = 'redis'\nnamespace = [{ prefix = 'a', prefix_subscriptions = true }]": "prefix_sub",
            "cluster.backplane = 'redis'\nfeed = [{ stream = 's', room = 'a' }]": "feed",
            "feed = [{ stream = 's' }]": "either a room or a room_prefix",
            "feed = [{ stream = 's', room = 'a' }, { stream = 's', room = 'a' }]": "listed twice",
            "feed = [{ stream = '{}s}', room = 'a' }]": "hash tag",
            "hook = [{ url = 'http://127.0.0.1:1/typo' }]": "must be the URL of a hook",
        ]
    )
    func refusals(settings: String, reason: String) {
        let error = #expect(throws: ConfigurationError.self) {
            let text = "node = [{ id = 'a', data_dir = 'd' }]\n" + settings
            return try ClusterConfiguration.load(text: text, path: "c", environment: [:])
        }
        #expect(error.map { "\($0)" }?.contains(reason) == true, "\(String(describing: error))")
    }
}
