import Base
import Flags
import HTTP

/// `nomad node reboot`: shows what a reboot would do, has the servers carry it out, and follows them.
struct NodeRebootCommand {
  private let client: APIClient
  private let call: Invocation

  private static let path = "/v1/operator/reboot"
  private static let pollMilliseconds = 500

  static func make() -> Subcommand {
    Subcommand(
      words: ["node", "reboot"], synopsis: "Reboot a host, or all in turn, and move its work first",
      usage: "[options] <node>",
      help: "Checks the quorum, says what will move and what will pause, moves it, reboots, and waits for\n"
        + "health. The servers go on if this command ends; repeat it to follow them again. It needs a\n"
        + "management token.\n\nNot in HashiCorp's Nomad CLI.",
      options: [
        Option(.all, help: "Reboot all hosts, one at a time and the leader last."),
        Option(.dryRun, help: "Only say what would happen."), Option(.yes, help: "Do not ask."),
        Option(.detach, help: "Return once the servers have begun."),
        Option(.timeout, .duration, "<duration>", "The limit for each wait, as for a host to return. Default: 15m"),
        Option(.again, help: "Also reboot hosts that this command has rebooted within the last hour."),
        Option(.status, help: "Show the latest run."), Option(.cancel, help: "End the current run."),
        Option(.json, help: "With -status: print JSON."),
      ], run: run)
  }

  private static func run(_ call: inout Invocation) -> Int32 {
    let flags = call.flags
    guard call.arguments.count + [FlagName.all, .status, .cancel].count(where: { flags.bool($0) }) == 1 else {
      return call.failWithUsage("This command takes one of <node>, -all, -status and -cancel")
    }
    if flags.bool(.cancel), flags.bool(.dryRun) { return call.failWithUsage("-cancel has no dry run") }
    if call.wantsJSONOrTemplate, !flags.bool(.status) { return call.failWithUsage("-json needs -status") }
    guard let client = call.client() else { return 1 }
    let command = NodeRebootCommand(client: client, call: call)
    do throws(ClientError) {
      if flags.bool(.cancel) { try client.delete(path, []) }
      if flags.bool(.cancel) || flags.bool(.status) { return command.show(try command.latest()) }
      guard let id = NodeLookup.fullID(call.arguments.first ?? "", client, call) else { return 1 }
      return try command.reboot(id)
    } catch {
      call.console.error("Error: \(error.refusal ?? error.text)")
      if error.status == 501 || (error.status == 404 && call.arguments.isEmpty) {
        call.console.printHint("Nomad cannot reboot hosts. That needs nomadd on this agent and all servers.")
      }
      return 1
    }
  }

  private func latest() throws(ClientError) -> RebootRunView {
    try client.withShortTimeouts.get(Self.path).view("Run")
  }

  private func say(_ text: String) { call.console.print(text.withoutControls()) }

  private func reboot(_ id: String) throws(ClientError) -> Int32 {
    var body: RequestBody<RebootField> = [
      .nodeID: .string(id), .all: .bool(call.flags.bool(.all)), .again: .bool(call.flags.bool(.again)),
      .timeout: .integer(call.flags.duration(.timeout).nanoseconds), .dryRun: true,
    ]
    let forecast = try client.json(client.put(Self.path, [], body)).as(RebootForecastView.self)
    if forecast.continues { say("This continues the reboot that has already begun.") }
    for host in forecast.hosts {
      say("Reboot \(host.name):")
      for effect in host.effects.isEmpty ? ["Nothing runs there."] : host.effects { say("  " + effect) }
    }
    for note in forecast.notes { say(note) }
    if call.flags.bool(.dryRun) || (forecast.hosts.isEmpty && !forecast.continues) { return 0 }
    // Following a run changes nothing, but resuming one does.
    let isFollowing = forecast.continues ? try latest().status == "running" : false
    if !isFollowing {
      guard call.confirm() else { return 1 }
      body[.dryRun] = false
      try client.put(Self.path, [], body)
    }
    say("The servers carry this out, and go on if this command ends.")
    return call.flags.bool(.detach) ? 0 : try follow()
  }

  private func follow() throws(ClientError) -> Int32 {
    var shown = ""
    var patience = Interval.minutes(15).nanoseconds
    var answeredAt = call.system.now()
    while true {
      var text: String
      do throws(ClientError) {
        let run = try latest()
        guard run.status == "running" else { return finish(run) }
        (text, patience, answeredAt) = (run.text, run.timeout, call.system.now())
      } catch {
        guard client.tunnel == nil || error.status != nil else {
          throw ClientError(text: "the connection through SSH has ended, perhaps by the reboot; repeat the command")
        }
        // The agent that answers this command, or the only server, may be the one that reboots.
        guard call.system.now() - answeredAt < patience else {
          throw ClientError(text: "the outcome is unknown (\(error.text)); look at the host's console")
        }
        text = "No answer from \(client.address.authority); trying again."
      }
      if text != shown, !text.isEmpty { say("==> " + text) }
      shown = text
      call.system.pause(Self.pollMilliseconds)
    }
  }

  private func finish(_ run: RebootRunView) -> Int32 {
    for remark in run.remarks { say("Warning: " + remark) }
    guard run.status == "complete" else {
      call.console.error(((run.status == "stopped" ? "The reboot has stopped. " : "") + run.text).withoutControls())
      if run.status == "stopped" { call.console.printHint("Repeat the command to go on, or end it with -cancel.") }
      return 1
    }
    say("==> " + run.text)
    return 0
  }

  private func show(_ run: RebootRunView) -> Int32 {
    call.console.printsTimesAsText = true
    if call.wantsJSONOrTemplate { return call.printJSONOrTemplate(run) }
    guard !run.isNull else {
      say("No host has been rebooted with this command.")
      return 0
    }
    call.console.print(keyValues([("Status", run.status), ("Step", run.text.withoutControls())]) + "\n")
    call.console.print(table([["Host", "Phase"]] + run.hosts.map { [$0.name.withoutControls(), $0.phase] }))
    for remark in run.remarks { say("Warning: " + remark) }
    return 0
  }
}
