/// Every `Condition` that an operator is alerted to. `ConditionTests` generates deploy/prometheus from them, and
/// requires an example, a runbook section and a drill for each. A *drill* provokes the condition in a real cluster
/// (Tests/Python/Drills).
///
/// A drill passes if its alert fires, no unrelated one does, and the condition's command shows the evidence.
///
/// A condition that looks at the last minute raises its alert only once it has held for longer than a minute. A single
/// burst, such as a failover or a restart, then raises none. Where one cause has several symptoms, `Signal.unless`
/// silences all but the most specific.
package enum ConditionCatalogue {
    package static let all: [Condition] =
        ClusterConditions.all + RegionConditions.all + ResourceConditions.all + ClientConditions.all
        + RedisConditions.all + ChangeConditions.all

    /// A disk with fewer free inodes than this is reported, because the log may soon be unable to create files.
    package static let fewInodes = 256
    /// This many restarts after a crash or a kill, within ten minutes, are reported as a restart loop.
    package static let restartLoop = 3
    /// The share of their memory limit at which Redis keys get a warning.
    package static let keysNearLimit = 0.8
    /// The command that lists the busiest rooms. If an active condition recommends this command, `BusyRoomWatch`
    /// measures which room is the busiest.
    package static let busyRoomsCommand = "vencejo rooms --sort rate"
}
