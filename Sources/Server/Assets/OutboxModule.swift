/// The JavaScript module that the gateway serves at `/outbox.js`.
package enum OutboxModule {
    package static var bytes: [UInt8] { PackageResources.outbox_js }
}
