/// The page that `vencejo cluster` serves at `/`.
package enum ChatHTML {
    package static var bytes: [UInt8] { PackageResources.chat_html }
}
