import ClusterConfiguration
import HTTP
import NodeAccess

extension DevPlan.Result {
    /// What a developer should know about these settings, one line each.
    var notices: [String] {
        var lines: [String] = []
        if omitsOutboxes {
            lines.append(
                "note: the PostgreSQL outboxes do not run, because they delete the rows that they publish. For a "
                    + "development database, run `vencejo dev` with --outboxes"
            )
        }
        if !remoteHosts.isEmpty {
            lines.append("note: hooks, webhooks or other settings will call \(remoteHosts.joined(separator: ", "))")
        }
        // The plan has chosen that setting, and the command has its own words for it.
        var application = configuration
        application.auth.allowAnonymousOnPublic = false
        lines += application.settingWarnings.map { "warning: \($0)" }
        lines += refusals.map { "warning: a real node would not start: \($0)" }
        return lines + ProductionReport(configuration).closedLines
    }

    private var remoteHosts: [String] {
        let hosts = configuration.webContacts.compactMap { HTTPURL($0.target)?.host }
        return Set(hosts).filter { !ClusterConfiguration.Node.isLoopback($0) }.sorted()
    }
}
