import TOML

/// Rejects settings that the file format allows but this build does not support. Ignoring them silently would mislead
/// operators. Remove a check when its feature is implemented.
extension ClusterConfiguration {
    func refuseWhatIsNotBuilt(_ problems: inout ProblemList) {
        if cluster.mode == .redis {
            problems.add(
                "cluster.mode",
                value: .string("redis"),
                "set backplane = \"redis\" instead"
            )
        }
    }
}
