import DequeModule

extension Deque {
    /// The index of the first element that is reached, or `count`. All later elements must be reached too.
    func firstSorted(where isReached: (Element) -> Bool) -> Int {
        var (low, high) = (0, count)
        while low < high {
            let middle = (low + high) / 2
            if isReached(self[middle]) { high = middle } else { low = middle + 1 }
        }
        return low
    }
}
