/// A pause between attempts that doubles up to a limit. The caller counts the attempts.
package struct Backoff: Sendable {
    package let first: Interval
    package let longest: Interval

    package init(first: Interval, longest: Interval) { (self.first, self.longest) = (first, longest) }

    /// Returns `first` × 2^`times`, which is at most `longest`.
    package func pause(doubled times: Int) -> Interval {
        precondition(times >= 0)
        let fits = first.nanoseconds <= longest.nanoseconds >> times
        return fits ? Interval(nanoseconds: first.nanoseconds << times) : longest
    }

    /// Returns between half and all of the pause, so that nodes that have failed together do not retry together.
    /// Source: "Exponential Backoff And Jitter", AWS Architecture Blog, 2015 ("equal jitter").
    package func pause(doubled times: Int, jitter random: inout Xoshiro256) -> Interval {
        let half = pause(doubled: times).nanoseconds / 2
        return Interval(nanoseconds: half + random.below(half + 1))
    }
}
