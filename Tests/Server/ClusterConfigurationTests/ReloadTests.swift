import Testing

@testable import ClusterConfiguration

@Suite struct ReloadTests {
    private static let login = "auth.connect_url = 'http://127.0.0.1:1/'\nauth.origins = ['https://a.example']\n"

    private func load(_ text: String, _ variables: [String: String] = [:]) throws -> ClusterConfiguration {
        let node = "node = [{ id = 'a', data_dir = 'd' }]\n"
        return try ClusterConfiguration.load(text: node + text, path: "c", environment: variables)
    }

    private func reload(
        _ old: String,
        to new: String,
        _ variables: [String: String] = [:]
    ) throws -> RunningConfiguration {
        RunningConfiguration(try load(old, variables)).reloaded(from: try load(new, variables))
    }

    @Test("a reload ends with the settings of a restart, in both directions")
    func sameAsRestart() throws {
        let files = [
            "namespace = [{ prefix = 'a:', class = 'best_effort', presence = true, subscribe_roles = ['r'] }]",
            "webhook = [{ name = 'w', room = 'r', url = 'http://127.0.0.1:1/', secret = 'a-long-secret-0123456789' }]",
            "pusher_app = [{ id = 'p', key = 'p', secret = 'a-long-secret-0123456789', room_prefix = 'p:' }]",
            "key_category = [{ prefix = 'c:', ttl = '1h' }]",
            "auth.default_access = 'deny'\nauth.hook_headers = { X-Gate = 'a' }\nlog.retention_count = 5",
        ].map { ReloadTests.login + $0 }
        for old in files {
            for new in files {
                #expect(try reload(old, to: new).current.differences(from: load(new)) == [], "\(old) to \(new)")
            }
        }
    }

    @Test("a setting that a reload applies is marked in the reference")
    func marks() {
        var applied = 0
        for section in SectionBinding.all {
            for setting in section.descriptions {
                let bounds = setting.allowed.split { $0 == " " || $0 == "\"" }.flatMap { $0.split(separator: "...") }
                for value in ["true", "false", "http://127.0.0.1:1/"] + bounds.map(String.init) {
                    var (changed, problems) = (ClusterConfiguration(), ProblemList(source: "test"))
                    var variables = SettingVariables([SettingVariables.name(setting.keyPath): value])
                    section.override(&variables, &changed, &problems)
                    let running = RunningConfiguration(ClusterConfiguration()).reloaded(from: changed).current
                    guard running.differences(from: ClusterConfiguration()).contains(setting.keyPath) else { continue }
                    #expect(setting.reloads, "\(setting.keyPath)")
                    applied += 1
                    break
                }
            }
        }
        #expect(applied >= 10)
    }

    @Test("other settings keep their values, and do not hold the application's back")
    func restartOnly() throws {
        let new = "limits.max_queue = 7\nnamespace = [{ prefix = 'a:' }]"
        let running = try reload("", to: new)
        #expect(running.obstacle == nil)
        #expect(try running.current.differences(from: load(new)) == ["limits.max_queue"])
    }

    @Test("removing the last means of authentication changes nothing")
    func lastAuthentication() throws {
        let running = try reload(ReloadTests.login, to: "namespace = [{ prefix = 'a:' }]")
        #expect(running.obstacle?.contains("authentication") == true)
        #expect(try running.current.differences(from: load(ReloadTests.login)) == [])
    }

    @Test("a variable never moves to another table")
    func indexedVariables() throws {
        let variables = ["VENCEJO_NAMESPACE_0_PRESENCE": "true"]
        let old = "namespace = [{ prefix = 'a:' }]"
        let before = try reload(old, to: "namespace = [{ prefix = 'b:' }, { prefix = 'a:' }]", variables)
        #expect(before.obstacle?.contains("VENCEJO_NAMESPACE_0") == true)
        #expect(try reload(old, to: "namespace = [{ prefix = 'a:' }, { prefix = 'b:' }]", variables).obstacle == nil)
    }

    @Test("the order of API keys makes no difference between nodes")
    func orderOfKeys() throws {
        let keys = ["a", "b"].map { "[[api_key]]\nname = '\($0)'\nkey = '\($0)-long-key-0123456789abcdef'\n" }
        let values = try load(keys.joined()).comparedValues
        #expect(try load(keys.reversed().joined()).comparedValues == values)
        #expect(try load(keys[0]).comparedValues != values)
    }
}
