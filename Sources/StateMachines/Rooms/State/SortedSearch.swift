extension RandomAccessCollection where Index == Int {
    /// The index of the first element that is reached, or `endIndex`. All later elements must be reached too.
    func firstSorted(where isReached: (Element) -> Bool) -> Int {
        var (low, high) = (startIndex, endIndex)
        while low < high {
            let middle = (low + high) / 2
            if isReached(self[middle]) { high = middle } else { low = middle + 1 }
        }
        return low
    }
}
