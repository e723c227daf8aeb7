import Primitives
import TOML

extension ClusterConfiguration {
    /// `[[key_category]]`: rules for all keys of Redis clients whose names begin with a prefix.
    package struct KeyCategory: Sendable, Equatable {
        package var prefix = ""
        package var name = ""
        package var timeToLive = Interval.zero
        package var maxTimeToLive = Interval.zero
        package var spread = 0

        package init() {}
        package init(prefix: String) { self.prefix = prefix }

        package var label: String { name.isEmpty ? prefix : name }
    }

    func validateKeyCategories(_ problems: inout ProblemList) {
        if keyCategories.count > ClusterConfiguration.keyCategoriesMax {
            problems.add(
                "key_category",
                "at most \(ClusterConfiguration.keyCategoriesMax) of them, there are \(keyCategories.count)"
            )
        }
        var prefixes: Set<String> = []
        for category in keyCategories {
            let name = "key_category[prefix \(SettingText.quote(category.prefix))]"
            if !prefixes.insert(category.prefix).inserted { problems.add("\(name).prefix", "is listed twice") }
            if category.maxTimeToLive != .zero, category.timeToLive > category.maxTimeToLive {
                problems.add(
                    "\(name).ttl",
                    value: .string(SettingText.duration(category.timeToLive)),
                    "must be at most max_ttl, \(SettingText.duration(category.maxTimeToLive))"
                )
            }
        }
    }

    /// Each key that a command uses is compared with all prefixes.
    package static let keyCategoriesMax = 256
}

extension ClusterConfiguration.KeyCategory {
    private static let lifeRange = Interval.seconds(1)...Interval.seconds(3650 * 86400)

    static let settings: [Setting<Self>] = [
        .text("prefix", \.prefix, limit: 255, required: true, "Prefix of the key names. The longest match wins."),
        .text("name", \.name, limit: 64, mayBeEmpty: true, "Label of the category in metrics. Empty: the prefix."),
        .duration(
            "ttl",
            \.timeToLive,
            lifeRange,
            zero: "none",
            "Time to live for keys that are created or set without one."
        ),
        .duration(
            "max_ttl",
            \.maxTimeToLive,
            lifeRange,
            zero: "unlimited",
            "Maximum time to live. Also applies to keys that are set without one."
        ),
        .integer(
            "ttl_spread",
            \.spread,
            0...50,
            """
            Jitter: shorten each time to live by a random amount of up to this percentage, such as 10, so that keys \
            written together do not expire together.
            """
        ),
    ]
}
