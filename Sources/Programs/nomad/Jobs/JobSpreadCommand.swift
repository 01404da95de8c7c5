import Base
import Flags
import HTTP

/// `nomad job spread`: has the leader move one instance after the other away from a host that has too many.
enum JobSpreadCommand {
  private static let pollMilliseconds = 2000
  /// For one instance to become healthy.
  private static let patience = Interval.minutes(15)

  static func make() -> Subcommand {
    Subcommand(
      words: ["job", "spread"], synopsis: "Move a job's instances apart, onto different hosts",
      usage: "[options] <job>",
      help: "Moves one instance at a time to an emptier host, and waits until it is healthy. Exits 1, with\n"
        + "the reason, if all instances of a group must stay on one host.\n\nNot in HashiCorp's Nomad CLI.",
      options: [], run: run)
  }

  private static func run(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count == 1 else { return call.failWithUsage("This command takes one argument: <job>") }
    guard let client = call.client(), let match = JobLookup.find(call.arguments[0], client, call) else { return 1 }
    var shown: [String] = []
    var moves: Set<[String]> = []
    var movedAt = call.system.now()
    while call.system.now() - movedAt < patience.nanoseconds {
      let step: SpreadStepView
      do throws(ClientError) {
        step = try match.client.json(match.client.put(match.path + "/spread")).as(SpreadStepView.self)
      } catch {
        return call.fail("Error spreading job: \(error.text)")
      }
      if step.lines != shown { for line in step.lines { call.console.print(line.withoutControls()) } }
      shown = step.lines
      switch step.status {
      case "waiting": break
      case "moving":
        guard moves.insert(step.lines).inserted else {
          return call.fail("The scheduler has put that instance back on its host. Add a spread block to the job.")
        }
        movedAt = call.system.now()
      default: return step.status == "spread" ? 0 : 1
      }
      call.system.pause(pollMilliseconds)
    }
    return call.fail("The job has not become healthy; 'nomad status' says why.")
  }
}
