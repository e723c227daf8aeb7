/// The files of the console, which the admin port serves as they are.
package enum ConsoleFiles {
    package static func file(at path: String) -> (type: String, body: [UInt8])? {
        let script = "text/javascript; charset=utf-8"
        return switch path {
        case "/": ("text/html; charset=utf-8", PackageResources.index_html)
        case "/console/console.css": ("text/css; charset=utf-8", PackageResources.console_css)
        case "/console/icon.svg": ("image/svg+xml", PackageResources.icon_svg)
        case "/console/actions.js": (script, PackageResources.actions_js)
        case "/console/api.js": (script, PackageResources.api_js)
        case "/console/clients.js": (script, PackageResources.clients_js)
        case "/console/cluster.js": (script, PackageResources.cluster_js)
        case "/console/dom.js": (script, PackageResources.dom_js)
        case "/console/events.js": (script, PackageResources.events_js)
        case "/console/format.js": (script, PackageResources.format_js)
        case "/console/main.js": (script, PackageResources.main_js)
        case "/console/metrics.js": (script, PackageResources.metrics_js)
        case "/console/overview.js": (script, PackageResources.overview_js)
        case "/console/partitions.js": (script, PackageResources.partitions_js)
        case "/console/permissions.js": (script, PackageResources.permissions_js)
        case "/console/plot.js": (script, PackageResources.plot_js)
        case "/console/rooms.js": (script, PackageResources.rooms_js)
        default: nil
        }
    }
}
