import Primitives

/// Values by slot. A slot without a value takes four bytes, and reads as the blank value.
///
/// The values are stored without holes, because the last one moves to the place of a removed one. Memory therefore
/// follows their number, whichever slots are emptied.
struct SlotMap<Value: Sendable>: RandomAccessCollection, Sendable {
    /// The first one is the blank value.
    private var values = GroupedArray<Value>()
    /// The slot of each value.
    private var owners = GroupedArray<Int32>([-1])
    /// By slot: the place of its value, or 0.
    private var places: GroupedArray<Int32>

    init(blank: Value, slots: Int = 0) {
        values.append(blank)
        places = GroupedArray(repeating: 0, count: slots)
    }

    var startIndex: Int { 0 }
    /// Emptying a slot does not lower it.
    var endIndex: Int { places.count }

    /// The slots that have values, in order. The map may be changed meanwhile, and is then not copied.
    var occupied: some Sequence<Int> { indices.lazy.filter { [places] in places[$0] != 0 } }

    @inline(__always) func isOccupied(_ slot: Int) -> Bool { place(of: slot) != 0 }

    @inline(__always) private func place(of slot: Int) -> Int { slot < places.count ? Int(places[slot]) : 0 }

    /// Only an occupied slot can be changed.
    subscript(slot: Int) -> Value {
        @inline(__always) _read { yield values[inPlace: place(of: slot)] }
        @inline(__always) _modify {
            let place = place(of: slot)
            precondition(place != 0, "the blank value never changes")
            yield &values[inPlace: place]
        }
    }

    mutating func insert(_ value: Value, at slot: Int) {
        assert(!isOccupied(slot), "a slot has one value")
        while places.count <= slot { places.append(0) }
        places[slot] = Int32(values.count)
        values.append(value)
        owners.append(Int32(slot))
    }

    /// Does nothing if the slot is empty.
    mutating func remove(_ slot: Int) {
        let place = place(of: slot)
        guard place != 0 else { return }
        places[slot] = 0
        let (last, owner) = (values.removeLast(), owners.removeLast())
        guard place < values.count else { return }
        values[place] = last
        owners[place] = owner
        places[Int(owner)] = Int32(place)
    }
}
