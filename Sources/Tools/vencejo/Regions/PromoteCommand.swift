import Admin
import AdminClient
import ArgumentParser
import ClusterConfiguration
import CommandKit
import EventLoops
import Primitives

/// `vencejo promote`.
struct PromoteCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "promote",
        abstract: "Make this standby cluster the primary.",
        discussion: """
            The primary stops accepting writes, hands over the rest of its log and becomes the standby. Nothing is \
            lost. If the primary is gone, use --force. Exits with 0 once every partition accepts writes here, and is \
            safe to repeat. See docs/operations/regions.md.
            """
    )

    private struct Outcome: Encodable {
        /// Whether this run has changed the role.
        var promoted = false
        var generation: UInt64
        var milliseconds: UInt64 = 0
        /// Only with `--force`.
        var mayBeMissing: Loss?
    }

    private struct Loss: Encodable {
        /// In milliseconds since 1970. 0 if writes of any age may be missing.
        let writesAfter: Timestamp
        /// What the primary had reported but not delivered. It may have committed more.
        let knownBytes: UInt64
        let incompletePartitions: Int

        init(_ survey: RegionSurvey) {
            writesAfter = survey.completeUntil ?? 0
            knownBytes = survey.report.progress.lagBytes
            incompletePartitions = survey.report.progress.copying + survey.unreported
        }

        var text: String {
            guard writesAfter > 0 else {
                return "Writes of any age may be missing: not every partition is known to have a complete copy."
            }
            let known = knownBytes == 0 ? "" : " (about \(SizeText.short(Int(clamping: knownBytes))) or more)"
            return "Writes that the old primary accepted after \(UTCText.of(writesAfter)) may be missing\(known)."
        }
    }

    @Flag(name: .long, help: "Do not wait for the primary. Writes that have not arrived here are lost.")
    var force = false

    @Flag(name: .long, help: "Change nothing. Show the lag, and with --force what may be missing.")
    var dryRun = false

    @Flag(name: .long, help: "Print the result as a JSON object.")
    var json = false

    @OptionGroup var configurationOptions: ConfigurationOptions

    func run() async throws {
        let configuration = try configurationOptions.load()
        let before = try await RegionSurvey.ask(configuration)
        let (began, wasPrimary) = (MonotonicClock.now(), before.report.role == .primary)
        var outcome = Outcome(generation: before.report.generation)
        if force, !wasPrimary { outcome.mayBeMissing = Loss(before) }
        if dryRun { before.lines.forEach(say) }
        // Said first, because it cannot be found out after the promotion.
        if let loss = outcome.mayBeMissing {
            say(loss.text)
            warnAgainstForce(before.report)
        }
        if !dryRun {
            if !wasPrimary {
                _ = try await AnyNode.post(force ? "/promote?force=true" : "/promote", configurationOptions)
            }
            outcome.generation = try await awaitWrites(configuration, after: before.report).generation
            outcome.promoted = !wasPrimary
            outcome.milliseconds = (MonotonicClock.now() - began).milliseconds
            describe(outcome)
        }
        if json { Output.line(AdminJSON.encode(outcome)) }
        let isReady = before.report.role != .handingOver && before.isCurrent(within: configuration.region.lagObjective)
        if dryRun, !force, !wasPrimary, !isReady {
            Output.error("vencejo: this cluster is not ready for a switch-over")
            throw ExitCode.failure
        }
    }

    private func warnAgainstForce(_ report: RegionReport) {
        if report.role == .fenced {
            say("This cluster was replaced, and lacks everything that its successor has accepted since.")
        } else if report.role == .standby, report.isInContact {
            say("The primary still answers. A promotion without --force loses nothing.")
        }
        if !report.hasSameNamespaces {
            say("This cluster's namespaces or room limits differ from the primary's, and will apply to all rooms.")
        }
    }

    private func say(_ line: String) { if !json { Output.line(line) } }

    private func describe(_ outcome: Outcome) {
        guard outcome.promoted else { return say("This cluster is already the primary.") }
        say("This cluster is the primary, in generation \(outcome.generation), after \(outcome.milliseconds) ms.")
        say(
            force
                ? "Keep clients away from the old primary: it accepts writes until it hears from this cluster."
                : "Nothing was lost. The former primary becomes the standby."
        )
    }

    private func awaitWrites(_ configuration: ClusterConfiguration, after old: RegionReport) async throws
        -> RegionReport
    {
        let deadline = MonotonicClock.now() + configuration.region.switchOverTimeout + .seconds(30)
        while MonotonicClock.now() < deadline {
            if let survey = RegionSurvey(await ClusterSurvey.ask(configuration).compactMap(\.report)) {
                if survey.acceptsWrites { return survey.report }
                if survey.report.role == .standby, survey.report.revision > old.revision {
                    Output.error(
                        "vencejo: cancelled, because the standby did not catch up within region.switchover_timeout. "
                            + "The primary resumes when it hears of this. See: vencejo region status"
                    )
                    throw ExitCode.failure
                }
            }
            try await Task.sleep(for: .milliseconds(100))
        }
        Output.error("vencejo: some partitions do not accept writes yet. See `vencejo status`, and run this again")
        throw ExitCode.failure
    }
}
