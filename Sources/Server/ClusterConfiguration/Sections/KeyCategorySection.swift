import Primitives
import TOML

extension ClusterConfiguration {
    /// `[[key_category]]`: rules for all keys of Redis clients whose names begin with a prefix.
    package struct KeyCategory: Sendable, Equatable {
        package var prefix = ""
        /// Names the category in the metrics. If it is empty, the prefix does.
        package var name = ""
        /// The time to live of keys that get none from their command. Zero: they live on.
        package var timeToLive = Interval.zero
        /// The longest time to live. Zero: any.
        package var maxTimeToLive = Interval.zero
        /// The part of their time to live in percent that keys may lose at random.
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
            if !prefixes.insert(category.prefix).inserted { problems.add("\(name).prefix", "there are two of it") }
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
        .text(
            "prefix",
            \.prefix,
            limit: 255,
            required: true,
            "Keys whose name begins so; the longest prefix wins."
        ),
        .text("name", \.name, limit: 64, mayBeEmpty: true, "The category in the metrics; empty: the prefix."),
        .duration(
            "ttl",
            \.timeToLive,
            lifeRange,
            zero: "none",
            "Time to live of keys that a command makes or sets without one."
        ),
        .duration(
            "max_ttl",
            \.maxTimeToLive,
            lifeRange,
            zero: "any",
            "Longest time to live; commands that ask for more, or for none, get this one."
        ),
        .integer(
            "ttl_spread",
            \.spread,
            0...50,
            "Percent by which each time to live is shortened at random, at most, so that keys which are written "
                + "together do not expire together."
        ),
    ]
}
