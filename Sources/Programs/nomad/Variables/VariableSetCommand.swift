import Flags
import HTTP

/// `nomad var set`.
enum VariableSetCommand {
  static func make() -> Subcommand {
    Subcommand(
      words: ["var", "set"], synopsis: "Change items of a variable, and restart what reads them",
      usage: "[options] <path> <key>=<value>...",
      help: """
        Changes or adds items, and keeps the others. A value of the form @<file> is read from
        that file, and - from standard input. The groups that read one of these items through a
        secret block get a rolling restart. This command is not in HashiCorp's Nomad CLI.
        """,
      options: [Option(.detach, help: "Do not wait for the outcome of the restarts.")], run: run)
  }

  /// How often the items are merged again when someone else has written the variable in between.
  private static let attemptsMax = 5

  private static func run(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count > 1 else { return call.failWithUsage("This command takes <path> and <key>=<value>") }
    var input = VariableInput()
    input.path = call.arguments[0]
    for argument in call.arguments.dropFirst() {
      // This is what an unset variable of the shell looks like.
      if argument.drop(while: { $0 != "=" }) == "=" {
        return call.fail("\(argument) has no value, so nothing was changed. 'nomad var put' can remove an item.")
      }
      do throws(SpecificationFile.Failure) { try input.add(argument, call) } catch { return call.fail(error.text) }
    }
    guard let client = call.client() else { return 1 }
    return call.attempt("Error changing variable") {
      let (variable, keys) = try store(input, client)
      call.console.print("Stored \(input.keys.sorted().joined(separator: ", ")) in \(input.path).")
      return call.attempt("The items are stored, but running tasks may keep the old values") {
        let readers = try VariableReader.all(of: variable, items: keys, client)
        if readers.isEmpty {
          call.console.print("No job that you may read names these items, so nothing restarts.")
          if input.path.hasPrefix("nomad/jobs/") {
            call.console.printHint("To give a Compose application a new variable, run: nomad env set NAME=VALUE")
          }
        }
        return restart(readers, of: variable, client, call)
      }
    }
  }

  /// Returns the stored variable, and the keys that have the given values.
  private static func store(_ input: VariableInput, _ client: APIClient) throws(ClientError) -> (VariableView, [String])
  {
    let path = VariableCommands.path(input.path)
    for _ in 0..<attemptsMax {
      let found = try client.sendUnchecked("GET", path)
      if found.status == 404 {
        throw ClientError(
          text: "\(input.path) does not exist. See 'nomad var list', or create it with 'nomad var put'.")
      }
      guard found.status == 200 else { throw ClientError(found) }
      let stored = try client.json(found).as(VariableView.self)
      var merged = input
      merged.items = stored.items.json.object ?? JSONObject()
      var keys: [String] = []
      for item in input.items.members {
        // `nomad deploy` keeps the later values of NAME as NAME__2 and so on. No revert may bring an old one back.
        let prefix = item.name + "__"
        let later = stored.items.map { $0.name }.filter {
          $0.hasPrefix(prefix) && UInt($0.dropFirst(prefix.count)) ?? 0 > 1
        }
        for key in [item.name] + later.filter({ input.items[$0] == nil }) {
          merged.items[key] = item.value
          keys.append(key)
        }
      }
      if keys.allSatisfy({ merged.items[$0] == stored.items[$0] }) { return (stored, keys) }
      let response = try client.sendUnchecked("PUT", path, [("cas", stored.modifyIndex)], body: merged.body.bytes)
      if response.status == 200 { return (try client.json(response).as(VariableView.self), keys) }
      guard response.status == 409 else { throw ClientError(response) }
    }
    throw ClientError(text: "\(input.path) is locked, or keeps changing. Try again later.")
  }

  /// Restarts the groups that have an instance older than the variable. A repeated command thereby finishes what an
  /// interrupted one has left, and otherwise does nothing.
  private static func restart(
    _ readers: [VariableReader], of variable: VariableView, _ client: APIClient, _ call: Invocation
  ) -> Int32 {
    var code: Int32 = 0
    var begun: [(job: String, evaluation: String)] = []
    for reader in readers {
      let name = reader.job.withoutControls()
      if reader.hasTemplate { call.console.print("The templates of \(name) follow as their change_mode says.") }
      guard !reader.groupsWithSecrets.isEmpty else { continue }
      do throws(ClientError) {
        let path = "/v1/job/" + reader.job.percentEncoded()
        let outdated = try client.list(path + "/allocations", of: AllocationView.self).filter {
          $0.desiredStatus == "run" && $0.clientStatus != "complete" && $0.nextAllocation.isEmpty
            && !$0.jobType.hasSuffix("batch") && $0.createIndex < Int64(variable.modifyIndex) ?? .max
        }
        let groups = reader.groupsWithSecrets.filter { group in outdated.contains { $0.taskGroup == group } }
        guard !groups.isEmpty else {
          call.console.print("No instance of \(name) needs a restart.")
          continue
        }
        let restart = RollingRestart(job: reader.job, groups: groups, client: client)
        let warnings = try restart.warnings()
        begun.append((reader.job, try restart.begin().evalID))
        call.console.print("Restarting \(groups.joined(separator: ", ").withoutControls()) of \(name).")
        ImpactWarnings(client, call).warn { _ in warnings }
      } catch {
        code = call.fail("\(name) keeps the old values, because it was not restarted: \(error.text)")
        call.console.printHint("Remove the cause, and repeat this command.")
      }
    }
    for (job, evaluation) in begun where !call.flags.bool(.detach) {
      let outcome = ReleaseMonitor.followToIngress(job: job, evaluation: evaluation, client, call)
      if outcome == 1 { call.console.error("The new value stays, also in a rollback. To undo it, set the former one.") }
      code = max(code, outcome)
    }
    return code
  }
}
