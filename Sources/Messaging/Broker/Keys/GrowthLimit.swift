/// The size up to which an owner lets its keys grow. `MemoryWatch` takes a moment to notice that memory is short, in
/// which a single command, script or pipeline could use up all of it.
struct GrowthLimit {
    /// While memory is short, scripts that remove more than they add must still be able to run.
    private static let leastRoom = 16 << 20

    private var room = Int.max
    private var limit = Int.max

    /// Each new measurement of the room counts from the size that the keys then have.
    mutating func keyBytes(room: Int, current: Int) -> Int {
        if room != self.room {
            self.room = room
            limit = room >= 1 << 60 ? .max : current + max(room, GrowthLimit.leastRoom)
        }
        return limit
    }
}
