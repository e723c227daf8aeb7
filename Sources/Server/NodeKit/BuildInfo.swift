/// What is fixed when the program is built.
package enum BuildInfo {
    package static let version = "0.6.0"
}
