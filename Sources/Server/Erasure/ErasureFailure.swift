/// Why a step of an erasure could not be carried out.
package struct ErasureFailure: Error, CustomStringConvertible {
    package let description: String

    package init(_ description: String) { self.description = description }
}
