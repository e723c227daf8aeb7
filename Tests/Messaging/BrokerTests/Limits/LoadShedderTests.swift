import Primitives
import Rooms
import Testing

@testable import Broker
@testable import Hubs

@Suite struct LoadShedderTests {
    /// A shedder in front of a queue that serves 60 messages per tick.
    private final class Model {
        let shedder = LoadShedder()
        private var now = Instant.zero
        private var gauge = PressureGauge()
        private var queue = 0

        init(_ priorities: [RoomPriority] = RoomPriority.allCases) {
            shedder.follow(
                NamespaceTable(priorities.map { NamespacePolicy(prefix: Array("\($0)".utf8), priority: $0) })
            )
        }

        /// Returns the admitted messages per tick, and the longest wait in milliseconds.
        @discardableResult
        func run(ticks: Int, _ offered: [RoomPriority: Int], under pressure: Pressure = .calm, inFlight: Int? = nil)
            -> (admitted: [RoomPriority: Int], delay: Int)
        {
            var admitted = offered.mapValues { _ in 0 }
            var longest = 0
            for _ in 0..<ticks {
                for (priority, count) in offered {
                    let room = RoomName("\(priority)")
                    for _ in 0..<count {
                        let admission = shedder.admit(room, bytes: 100)
                        if admission.isRejected { break }
                        admitted[priority]! += 1
                        queue += 1
                        if admission.mustPause { break }
                    }
                }
                queue = max(0, queue - 60)
                longest = max(longest, queue / 6)
                now = now + .milliseconds(10)
                if gauge.add(.init(log: Double(queue) / 150), at: now) { shedder.note(gauge.pressure(at: .log)) }
                shedder.note(pressure)
                shedder.tick(at: now, inFlight: inFlight ?? queue)
            }
            return (admitted.mapValues { $0 / ticks }, longest)
        }
    }

    @Test("a low-priority flood gets most of the spare capacity, the queue stays short, and the limit ends by itself")
    func flood() {
        let model = Model()
        let load: [RoomPriority: Int] = [.critical: 2, .normal: 8, .low: 180]
        model.run(ticks: 200, load)
        let (admitted, delay) = model.run(ticks: 500, load)
        #expect(admitted[.critical] == 2 && admitted[.normal] == 8 && admitted[.low]! >= 33, "\(admitted)")
        #expect(delay < 100)
        #expect(model.shedder.limited == [.low])
        model.run(ticks: 250, [.low: 20])
        #expect(model.shedder.limited.isEmpty)
    }

    @Test("normal priority is slowed only by lasting pressure, before high priority, and is never rejected")
    func order() {
        let model = Model()
        let load: [RoomPriority: Int] = [.critical: 2, .high: 25, .normal: 30]
        model.run(ticks: 100, load, under: .mild)
        model.run(ticks: 30, load, under: .severe)
        #expect(model.shedder.limited.isEmpty)
        model.run(ticks: 10, load, under: .severe)
        #expect(model.shedder.limited == [.normal])
        model.run(ticks: 100, load, under: .severe)
        #expect(model.run(ticks: 100, load, under: .severe).admitted == [.critical: 2, .high: 20, .normal: 20])
        #expect(model.shedder.rejected == 0)
    }

    @Test(
        "brief pressure cuts the rate only if the window does not bound the queue",
        arguments: [(15, 64, false), (20, 64, true), (5, 200, true)]
    )
    func spells(ticks: Int, inFlight: Int, cuts: Bool) {
        let model = Model()
        for _ in 1...2 {
            model.run(ticks: 30, [.low: 50])
            model.run(ticks: ticks, [.low: 50], under: .mild, inFlight: inFlight)
        }
        #expect((model.shedder.rejected > 0) == cuts)
        #expect(model.shedder.limited == [.low])
    }

    @Test("the window grows while it is full without pressure, and shrinks otherwise")
    func window() {
        let model = Model()
        for (pressure, inFlight) in [(Pressure.mild, 256), (.calm, 0)] {
            model.run(ticks: 300, [:], inFlight: 256)
            #expect(model.shedder.lowPriorityWindow == 256)
            #expect(model.shedder.limited.isEmpty)
            model.run(ticks: 30, [:], under: pressure, inFlight: inFlight)
            #expect(model.shedder.lowPriorityWindow == 64)
        }
    }

    @Test("light traffic and the highest priority in use are not limited, whatever the pressure")
    func exempt() {
        let model = Model([.normal, .low])
        for tick in 0..<100 { model.run(ticks: 1, [.normal: 50, .low: tick % 10 / 9], under: .severe) }
        #expect(model.shedder.limited.isEmpty)
        #expect(model.shedder.isEnabled)
        #expect(!Model([.normal]).shedder.isEnabled)
    }

    @Test("a tight in-flight budget rejects only low priority, whose clients pause sooner if the loop is busy")
    func rejections() {
        for (pressure, limit) in [(Pressure.calm, 128), (.mild, 8)] {
            let shedder = Model().shedder
            shedder.tick(at: .zero, loopPressure: pressure, isInFlightTight: true)
            let admissions = (0..<200).map { _ in shedder.admit(RoomName("low"), bytes: 1) }
            let firstPaused = admissions.firstIndex { $0.mustPause }
            #expect(firstPaused == limit - 1)
            #expect(!shedder.admit(RoomName("normal"), bytes: 1).isRejected)
            #expect(shedder.rejected == 200)
        }
    }

    @Test("a stall or a burst is no pressure, but a standing queue is")
    func gauge() {
        func pressures(_ samples: [PressureGauge.Sample]) -> [Pressure] {
            var gauge = PressureGauge()
            for sample in samples { _ = gauge.add(sample, at: .zero + .seconds(1)) }
            return Bottleneck.allCases.map(gauge.pressure)
        }
        #expect(pressures([.init(cpu: 99, log: 9), .init(log: 9, link: 9), .init(link: 9)]) == [.calm, .calm, .calm])
        #expect(pressures(Array(repeating: .init(cpu: 3, log: 1.5, link: 0.9), count: 3)) == [.severe, .mild, .calm])
        expectSame(pressures(Array(repeating: .init(cpu: 1, log: 2, link: 2.1), count: 3)), [.calm, .mild, .severe])
    }

    @Test("a limited rate owes at most half a second, saves up 20 ms, and is lifted after a second without running out")
    func rateBounds() {
        var rate = AdaptiveRate(floor: 20)
        rate.take(40_000)
        rate.endPeriod(of: .seconds(1))
        _ = rate.cut(to: 0.5)
        rate.take(9000)
        expectSame(rate.tokens, -5000)
        rate.refill(after: .seconds(9))
        expectSame(rate.tokens.rounded(), 200)
        for (length, limit): (UInt64, Double?) in [(50, 10_000), (999, 10_000), (1, nil)] {
            rate.endPeriod(of: .milliseconds(length))
            expectSame(rate.limit, limit)
        }
    }

    @Test("a window is full at three quarters, overrun beyond twice its size, and reported for 20 periods")
    func windowBounds() {
        for inFlight in [47, 48, 128, 129] {
            var window = AdaptiveWindow()
            window.note(inFlight: inFlight)
            window.endPeriod(isCalm: false)
            expectSame(window.isOverrun, inFlight == 129)
            for _ in 1...19 { window.endPeriod(isCalm: true) }
            expectSame(window.isBinding, inFlight >= 48)
            window.endPeriod(isCalm: true)
            expectSame(window.isBinding, false)
        }
    }
}
