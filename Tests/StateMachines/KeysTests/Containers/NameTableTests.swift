import Testing

@testable import Keys

@Suite("Name tables") struct NameTableTests {
    @Test("a name is found in any case, but not with another byte or length")
    func findsExactly() {
        let names = ["a", "az", "get", "@[`{", ".sizes", "zrangeby", "zrangebylex", "zrangebyscore"].map {
            Array($0.utf8)
        }
        var table = NameTable()
        for (number, name) in names.enumerated() { table.add(name, as: number) }
        for name in names {
            var variants = [name + [0], Array(name.dropLast())]
            for index in name.indices {
                for byte in UInt8.min...UInt8.max {
                    variants.append(name)
                    variants[variants.count - 1][index] = byte
                }
            }
            let wrong = variants.filter {
                $0.withUnsafeBytes(table.find) != names.firstIndex(of: $0.map(KeyCommands.lower))
            }
            #expect(wrong.isEmpty)
        }
    }

    @Test("borrowed bytes differ if any one of them does")
    func comparesEveryByte() {
        for length in UInt8(0)...25 {
            let bytes = Array(0..<length)
            for changed in 0...length {
                let other = bytes.map { $0 == changed ? 255 : $0 }
                let isEqual = bytes.withUnsafeBufferPointer { other.withUnsafeBufferPointer($0.equals) }
                #expect(isEqual == (changed == length))
            }
        }
    }
}
