import ArgumentParser
import Testing

@testable import vencejo

@Suite struct CommandArgumentTests {
    /// A command line, and a part of the reason for refusing it. Two spaces enclose an empty argument.
    private static let refusals: [(String, String)] = [
        ("subscribe a --from 1 --from-start", "mutually exclusive"), ("subscribe a --epoch 1", "needs --from"),
        ("subscribe a --from 1 --epoch x", "is not an epoch"), ("subscribe a --count 0", "at least 1"),
        ("history a --limit 0", "at least 1"), ("history a --token  --json", "must not be empty"),
        ("hot --top 0", "at least 1"), ("rooms --limit 0", "--limit must be"), ("quotas --user  --json", "is empty"),
        ("trace --room  --json", "must not be empty"), ("trace --room a --for 25h", "at most 24h"),
        ("events --last 0", "at least 1"), ("events --since soon", "--since must be"),
        ("events --kind weather", "unknown event kind"), ("token --ttl 315360001", "ten years"),
        ("clients --all --sort lag", "--all excludes"), ("clients --all --disconnect --user a", "--all excludes"),
        ("clients --limit 10001", "--limit must be"), ("clients --user  --disconnect", "--user is empty"),
        ("clients --reconnect", "need --disconnect"), ("clients --reason x", "need --disconnect"),
        ("clients --disconnect", "--disconnect needs"), ("weight n1 0", "1 to 100"), ("weight n1 101", "1 to 100"),
        ("adopt", "confirm with --original-is-off"), ("recover", "which nodes are lost?"),
        ("log compare a", "at least two"), ("config check --accept a", "needs --production"),
        ("explain publish a --user a --backend", "only one of"), ("explain publish a --role a", "needs --user"),
        ("import a.rdb --users", "files have no users"), ("import a.rdb --until-idle=-1", "must not be negative"),
        ("backup take", "one destination"), ("backup take --to a --to-command b", "one destination"),
        ("backup take --to a --every 9s", "at least 10s"), ("backup take --to a --keep 0", "at least 1"),
        ("backup take --to a --keep-daily 0", "at least 1"), ("restore a --until soon", "--until must be"),
        ("restore a --drill --keys b", "cannot be combined"), ("restore a --replace", "--replace needs"),
        ("restore a --metrics-file b", "needs --drill"), ("restore a --rooms b --node n1", "for a new cluster"),
        ("init a --config-dir /$a", "cannot contain"), ("init a --certificates-only", "each node's name"),
        ("init a --config-dir /`a", "cannot contain"), ("init a --to  --name b", "cannot be empty"),
        ("clients --limit 0", "--limit must be"), ("rooms --limit 10001", "--limit must be"),
        ("clients --room  --disconnect", "--room is empty"), ("trace --user  --json", "must not be empty"),
        ("trace --room a --for 0s", "--for must be"), ("token --ttl=-1", "ten years"),
        ("restore a --drill --rooms b", "cannot be combined"), ("restore a --keys b --data c", "for a new cluster"),
        ("restore rediss://a", "is not a backup"), ("import redis.rdb --users", "files have no users"),
        ("explain publish a --token b --user c", "only one of"),
        ("restore a --as-copy --as-replacement", "give either"), ("restore a --drill --as-copy", "for a new cluster"),
        ("restore a --allow-unencrypted --require-encryption", "contradicts"),
        ("restore a --rooms b --token c", "needs an admin port"),
        ("erase", "give one of"), ("erase --user a --status", "give one of"), ("erase --room  --all", "give one of"),
        ("erase --user  --json", "give one of"), ("erase --room a", "either --offset or --all"),
        ("erase --room a --all --offset 1", "either --offset or --all"), ("erase --user a --all", "need --room"),
        ("erase --room a --all --epoch 1", "--epoch needs"), ("erase --status --dry-run", "--dry-run needs"),
        ("erase --status --standby a --this-region", "not both"), ("trace --for 86401s", "at most 24h"),
    ]

    /// Only parses the command, and does not run it.
    private func refusal(of line: String) -> String {
        let words: [String] = line.split(separator: " ", omittingEmptySubsequences: false).map { String($0) }
        do {
            _ = try Vencejo.parseAsRoot(words)
            return ""
        } catch {
            return Vencejo.message(for: error)
        }
    }

    @Test("arguments that are out of range or contradict each other are refused with the reason")
    func invalid() {
        for (line, reason) in CommandArgumentTests.refusals {
            let message = refusal(of: line)
            #expect(message.contains(reason), "\(line)")
        }
    }

    @Test("the ends of each range are accepted")
    func boundaries() {
        for line in [
            "subscribe a --from 0 --epoch 1f --count 1", "history a --limit 1", "hot --top 1", "events --last 1",
            "trace --room a --for 24h", "token --ttl 0", "clients --all --sort id --limit 10000", "weight n1 1",
            "weight n1 100", "import a.rdb --until-idle 0", "backup take --to a --every 10s --keep 1 --keep-daily 1",
            "token --ttl 315360000", "rooms --limit 10000", "clients --limit 1", "restore a --rooms b --replace",
        ] {
            let message = refusal(of: line)
            #expect(message.isEmpty, "\(line)")
        }
    }
}
