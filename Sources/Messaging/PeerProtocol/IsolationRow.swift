extension ClusterRecords.Change.Row {
    private static let isolationName = Array("isolated".utf8)

    /// Returns the row that makes a cluster an isolated copy, or that activates it.
    package static func isolation(_ isOn: Bool) -> Self { Self(name: isolationName, value: isOn ? [] : nil) }
}

extension ClusterRecords {
    /// Whether the cluster was restored as a copy, and must not contact other systems yet.
    package var isIsolated: Bool { self[Change.Row.isolation(true).name] != nil }
}
