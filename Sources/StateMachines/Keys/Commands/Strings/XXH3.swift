/// The 64-bit XXH3 hash with the default secret and no seed, which Redis uses for the digests of strings.
///
/// Source: https://github.com/Cyan4973/xxHash/blob/dev/doc/xxhash_spec.md
struct XXH3 {
    static func hash(_ bytes: [UInt8]) -> UInt64 {
        bytes.withUnsafeBytes { input in defaultSecret.withUnsafeBytes { XXH3(input: input, secret: $0).value } }
    }

    private let input: UnsafeRawBufferPointer
    private let secret: UnsafeRawBufferPointer

    private static let defaultSecret =
        ([
            0xb8fe_6c39_23a4_4bbe, 0x7c01_812c_f721_ad1c, 0xded4_6de9_8390_97db, 0x7240_a4a4_b7b3_671f,
            0xcb79_e64e_ccc0_e578, 0x825a_d07d_ccff_7221, 0xb808_4674_f743_248e, 0xe035_90e6_813a_264c,
            0x3c28_52bb_91c3_00cb, 0x88d0_658b_1b53_2ea3, 0x7164_4897_a20d_f94e, 0x3819_ef46_a9de_acd8,
            0xa8fa_763f_e39c_343f, 0xf9dc_bbc7_c70b_4f1d, 0x8a51_e04b_cdb4_5931, 0xc89f_7ec9_d978_7364,
            0xeac5_ac83_34d3_ebc3, 0xc581_a0ff_fa13_63eb, 0x170d_dd51_b7f0_da49, 0xd316_5526_29d4_689e,
            0x2b16_be58_7d47_a1fc, 0x8ff8_b8d1_7ad0_31ce, 0x45cb_3a8f_9516_0428, 0xafd7_fbca_bb4b_407e,
        ] as [UInt64]).map(\.bigEndian)
    private static let primes32: [UInt64] = [0x9e37_79b1, 0x85eb_ca77, 0xc2b2_ae3d]
    private static let primes64: [UInt64] = [
        0x9e37_79b1_85eb_ca87, 0xc2b2_ae3d_27d4_eb4f, 0x1656_67b1_9e37_79f9, 0x85eb_ca77_c2b2_ae63,
        0x27d4_eb2f_1656_67c5,
    ]

    private var length: UInt64 { UInt64(input.count) }

    private var value: UInt64 {
        switch input.count {
        case 0: avalancheOfXXH64(secret.word(56) ^ secret.word(64))
        case ...3: upTo3Bytes
        case ...8: upTo8Bytes
        case ...16: upTo16Bytes
        case ...128: upTo128Bytes
        case ...240: upTo240Bytes
        default: striped
        }
    }

    private var upTo3Bytes: UInt64 {
        var combined = UInt64(input[input.count - 1]) | length << 8
        combined |= UInt64(input[0]) << 16
        combined |= UInt64(input[input.count / 2]) << 24
        return avalancheOfXXH64(combined ^ secret.halfWord(0) ^ secret.halfWord(4))
    }

    private var upTo8Bytes: UInt64 {
        let factor: UInt64 = 0x9fb2_1c65_1e98_df25
        func rotated(_ word: UInt64, _ bits: UInt64) -> UInt64 { word << bits | word >> (64 - bits) }
        var hash = input.halfWord(input.count - 4) | input.halfWord(0) << 32
        hash ^= secret.word(8) ^ secret.word(16)
        hash ^= rotated(hash, 49) ^ rotated(hash, 24)
        hash &*= factor
        hash ^= hash >> 35 &+ length
        hash &*= factor
        return hash ^ hash >> 28
    }

    private var upTo16Bytes: UInt64 {
        let low = input.word(0) ^ secret.word(24) ^ secret.word(32)
        let high = input.word(input.count - 8) ^ secret.word(40) ^ secret.word(48)
        return avalanche(length &+ low.byteSwapped &+ high &+ fold(low, high))
    }

    private var upTo128Bytes: UInt64 {
        var sum = length &* XXH3.primes64[0]
        for round in 0...(input.count - 1) / 32 {
            sum &+= mix(16 * round, 32 * round)
            sum &+= mix(input.count - 16 * (round + 1), 32 * round + 16)
        }
        return avalanche(sum)
    }

    private var upTo240Bytes: UInt64 {
        var sum = length &* XXH3.primes64[0]
        for round in 0..<8 { sum &+= mix(16 * round, 16 * round) }
        sum = avalanche(sum)
        for round in 8..<input.count / 16 { sum &+= mix(16 * round, 16 * (round - 8) + 3) }
        return avalanche(sum &+ mix(input.count - 16, 119))
    }

    /// Stripes of 64 bytes go into eight lanes, which are scrambled after every 16 stripes.
    private var striped: UInt64 {
        let (small, large) = (XXH3.primes32, XXH3.primes64)
        var lanes = [small[2], large[0], large[1], large[2], large[3], small[1], large[4], small[0]]
        func accumulate(_ offset: Int, _ secretOffset: Int) {
            for lane in 0..<8 {
                let word = input.word(offset + 8 * lane)
                let keyed = word ^ secret.word(secretOffset + 8 * lane)
                lanes[lane ^ 1] &+= word
                lanes[lane] &+= (keyed & 0xffff_ffff) &* (keyed >> 32)
            }
        }
        for stripe in 0..<(input.count - 1) / 64 {
            accumulate(64 * stripe, stripe % 16 * 8)
            guard stripe % 16 == 15 else { continue }
            for lane in 0..<8 {
                lanes[lane] ^= lanes[lane] >> 47
                lanes[lane] ^= secret.word(128 + 8 * lane)
                lanes[lane] &*= small[0]
            }
        }
        accumulate(input.count - 64, 121)
        for lane in 0..<8 { lanes[lane] ^= secret.word(11 + 8 * lane) }
        var sum = length &* large[0]
        for lane in stride(from: 0, to: 8, by: 2) { sum &+= fold(lanes[lane], lanes[lane + 1]) }
        return avalanche(sum)
    }

    private func mix(_ offset: Int, _ secretOffset: Int) -> UInt64 {
        fold(input.word(offset) ^ secret.word(secretOffset), input.word(offset + 8) ^ secret.word(secretOffset + 8))
    }

    private func fold(_ a: UInt64, _ b: UInt64) -> UInt64 {
        let product = a.multipliedFullWidth(by: b)
        return product.high ^ product.low
    }

    private func avalanche(_ word: UInt64) -> UInt64 {
        let hash = (word ^ word >> 37) &* 0x1656_6791_9e37_79f9
        return hash ^ hash >> 32
    }

    private func avalancheOfXXH64(_ word: UInt64) -> UInt64 {
        var hash = (word ^ word >> 33) &* XXH3.primes64[1]
        hash = (hash ^ hash >> 29) &* XXH3.primes64[2]
        return hash ^ hash >> 32
    }
}

extension UnsafeRawBufferPointer {
    fileprivate func word(_ offset: Int) -> UInt64 {
        loadUnaligned(fromByteOffset: offset, as: UInt64.self).littleEndian
    }

    fileprivate func halfWord(_ offset: Int) -> UInt64 {
        UInt64(loadUnaligned(fromByteOffset: offset, as: UInt32.self).littleEndian)
    }
}
