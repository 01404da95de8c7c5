import Flags
import HTTP

/// The commands of the first help, in its order.
enum Verbs {
  static var all: [Subcommand] {
    var deploy = DeployCommand.make()
    deploy.spellings = Spellings(
      renamed: ["p": "name", "project-name": "name"], implied: ["d", "build", "wait", "remove-orphans"],
      beforeArguments: ["f", "file", "c", "compose-file"], mixesOptions: false)
    return [deploy]
      + [status, logs, exec, EnvCommand.list, restart, scale, rollback, stop, remove, history, portForward, ui]
      .map(\.command) + [EnvCommand.set.command, EnvCommand.unset.command]
  }

  private static var status: ApplicationVerb {
    let any = StatusCommand.make()
    return ApplicationVerb(
      name: "status", synopsis: "Show what runs, and what needs attention",
      examples: [
        "status": "What needs attention, and all applications", "status shop": "One application with its instances",
        "status shop web": "Only the instances of its service web",
      ], help: "It also takes the name or ID of a host, an instance or a release.", essentials: [.verbose, .json],
      options: any.ownOptions, leniency: .all, isNomads: true
    ) { subject, call in
      guard let service = subject.service else { return call.handOn(to: any, call.arguments) }
      return call.handOn(to: JobStatusCommand.make(), adding: ["-group=" + service], [subject.application])
    }
  }

  private static var logs: ApplicationVerb {
    let job = JobLogsCommand.make()
    return ApplicationVerb(
      name: "logs", synopsis: "Show, follow or search the output",
      examples: [
        "logs -f": "Follow the application in this folder", "logs -n 100 web": "The last lines of its service web",
        "logs -since 12h -grep panic shop": "Search the application shop",
      ], help: "With the ID of an instance, or -job, it shows one stream of one task, as Nomad does.",
      essentials: [.f, .n, .since, .grep, .json], options: job.ownOptions,
      spellings: Spellings(
        renamed: [
          "follow": "f", "tf": "f", "ft": "f", "tail": "n", "lines": "n", "num": "n", "g": "grep", "s": "since",
        ], implied: ["t", "timestamps"], beforeArguments: ["dyno", "ps"]),
      leniency: .typedNames, forInstance: AllocationLogsCommand.make(),
      strayValue: { call in
        guard call.flags.bool(.tail) else { return nil }
        var arguments = call.arguments
        guard let index = arguments.firstIndex(where: { $0 == "all" || Int($0) != nil }) else {
          // To Heroku, this option means -f.
          if !call.flags.bool(.f), !call.flags.isGiven(.n) {
            let words: [String] = ["nomad", "logs", "-f"] + arguments
            call.console.printHint("To follow the output, run: " + words.map(\.shellQuoted).joined(separator: " "))
          }
          return ("-n=\(call.flags.ifGiven(.n, call.flags.integer) ?? 10)", arguments)
        }
        let count = arguments.remove(at: index)
        return (count == "all" ? "-all" : "-n=" + count, arguments)
      }
    ) { subject, call in
      guard subject.words.count < 2 || subject.service == nil else {
        return call.fail("Name one service, or none to get all: " + call.line(with: [subject.application]))
      }
      return call.handOn(to: job, [subject.application] + subject.words)
    }
  }

  private static var exec: ApplicationVerb {
    let job = JobExecCommand.make()
    return ApplicationVerb(
      name: "exec", synopsis: "Run a command in a service", usage: "[<application>] [<service>] <command>",
      examples: [
        "exec web sh": "A shell in the service web", "exec shop db psql": "The same from any folder",
        "exec -new web rake db:seed": "In a fresh copy of web, which is removed afterwards",
      ], help: "Exits with the command's exit code. It also takes the ID of an instance.",
      essentials: [.new, .t, .json], options: job.ownOptions,
      spellings: Spellings(
        renamed: ["tty": "t", "T": "t=false", "no-tty": "t=false", "no-TTY": "t=false"],
        implied: ["it", "ti", "interactive", "reuse"], mixesOptions: false),
      operands: .ofService, reportsOutcome: true, forInstance: AllocationExecCommand.make()
    ) { subject, call in
      let variable = call.flags.string(.e)
      if variable.dropFirst().contains("=") {
        return call.fail("-e is the escape character. To set a variable, put this before the command: env \(variable)")
      }
      if call.flags.bool(.new), let run: ScheduledRun = try ScheduledRun(of: subject, call) {
        return try run.start(call, detaches: false)
      }
      return call.handOn(to: job, without: [.json], [subject.application] + subject.words)
    }
  }

  private static var restart: ApplicationVerb {
    let job = JobRestartCommand.make()
    return ApplicationVerb(
      name: "restart", synopsis: "Replace the instances, each when the one before is healthy",
      examples: [
        "restart": "The application in this folder", "restart web worker": "Only these services",
        "restart nightly": "Run a service with a schedule now",
      ],
      help: "The servers go on if this command ends. 'nomad job restart' restarts tasks where they are.",
      essentials: [.detach, .yes, .json], options: [Option(.detach, help: "Do not wait for the outcome."), yes],
      reportsOutcome: true
    ) { subject, call in
      if let run: ScheduledRun = try ScheduledRun(of: subject, call) {
        return try run.start(call, detaches: call.flags.bool(.detach))
      }
      let groups = subject.words.map { "-group=" + $0 }
      return call.handOn(to: job, adding: ["-rolling"] + groups, without: [.json], [subject.application])
    }
  }

  private static var scale: ApplicationVerb {
    let job = JobChangeCommands.scale
    return ApplicationVerb(
      name: "scale", synopsis: "Set how many instances of a service run", usage: "[<application>] <service>=<count>...",
      examples: [
        "scale web=3": "Three instances of web", "scale shop web=3 worker=0": "Two services, from any folder",
      ],
      help: "The next 'nomad deploy' goes back to a count that the file sets.", essentials: [.detach, .json],
      options: job.ownOptions, operands: .ofService, reportsOutcome: true
    ) { subject, call in
      guard !subject.words.isEmpty else { return call.failWithUsage("Name a service and a count, as in web=3") }
      for words in subject.words.allSatisfy({ $0.contains("=") }) ? subject.words.map({ [$0] }) : [subject.words] {
        let code = call.handOn(to: job, without: [.json], [subject.application] + words)
        if code != 0 { return code }
      }
      return 0
    }
  }

  private static var rollback: ApplicationVerb {
    let job = JobChangeCommands.revert
    return ApplicationVerb(
      name: "rollback", synopsis: "Go back to the former healthy release", usage: "[<application>] [<version>]",
      examples: ["rollback": "The application in this folder", "rollback shop 7": "To version 7 of shop"],
      help: "It changes what runs, and leaves the data alone. 'nomad history' shows the versions.",
      essentials: [.detach, .json], options: job.ownOptions, operands: .ofApplication, leniency: .typedNames,
      reportsOutcome: true
    ) { subject, call in
      guard subject.service == nil else {
        return call.fail("All services go back together: " + call.line(with: [subject.application]))
      }
      return call.handOn(to: job, without: [.json], [subject.application] + subject.words)
    }
  }

  private static var stop: ApplicationVerb {
    let job = JobStopCommand.make()
    return ApplicationVerb(
      name: "stop", synopsis: "Take an application down, and keep its data", usage: "[<application>...]",
      examples: ["stop": "The application in this folder, after a question", "stop shop": "The application shop"],
      help: "'nomad deploy' starts it again. To stop one service, scale it to 0.", essentials: [.yes, .json],
      options: job.ownOptions, leniency: .typedNames, isNomads: true, reportsOutcome: true
    ) { subject, call in
      // To Nomad every word is a job. Without this, the whole application would stop before the service is missed.
      if let service = subject.service, let client = call.client(),
        try subject.source == .folder || client.list("/v1/jobs", [("prefix", service)], of: JobView.self).isEmpty
      {
        let words = [subject.application, service + "=0"].map(\.shellQuoted).joined(separator: " ")
        return call.fail("Nothing was stopped. For one service, run: nomad scale \(words)")
      }
      // The name may be missing only because a script's variable is empty.
      if subject.source == .folder, !call.confirm("Stop \(subject.application)?") { return 1 }
      return call.handOn(to: job, without: [.json], [subject.application] + subject.words)
    }
  }

  private static var remove: ApplicationVerb {
    let job = JobRemoveCommand.make()
    return ApplicationVerb(
      name: "remove", synopsis: "Remove an application, and ask about its data", usage: "[<application>]",
      examples: ["remove": "The application in this folder", "remove -yes staging": "With its data, and no question"],
      help: "Volumes and secrets are deleted only if you answer with the application's name.",
      essentials: [.yes, .json], options: job.ownOptions, leniency: .all, reportsOutcome: true
    ) { subject, call in
      if subject.application.isEmpty || subject.source == .folder && subject.service == nil && call.flags.bool(.yes) {
        let name = subject.application.isEmpty ? "NAME" : subject.application
        return call.fail("Name the application: " + call.line(with: [name]))
      }
      if let service = subject.service {
        return call.fail("Nothing was removed. Delete \(service) from the application's file, and run: nomad deploy")
      }
      return call.handOn(to: job, without: [.json], [subject.application] + subject.words)
    }
  }

  private static var history: ApplicationVerb {
    let job = TimelineCommand.makeForJob()
    return ApplicationVerb(
      name: "history", synopsis: "Show releases, crashes and moves, and who ordered them",
      examples: [
        "history": "The last day of the application in this folder", "history -since 30d shop": "A month of shop",
      ],
      help: "Without an application, it shows the whole cluster.", essentials: [.since, .until, .json],
      options: job.ownOptions, leniency: .all
    ) { subject, call in
      guard !subject.application.isEmpty else { return call.handOn(to: TimelineCommand.makeForCluster(), []) }
      if let word = subject.words.first, let services = subject.services, subject.service == nil {
        return call.fail(
          "\(subject.application) has no service \(word.quoted), only \(services.joined(separator: ", ")).")
      }
      let code = call.handOn(to: job, [subject.application] + subject.words)
      if code != 0, subject.source == .unknown, let client = call.client(),
        let advice = try? subject.advice(call, client)
      {
        call.console.printHint(advice)
      }
      return code
    }
  }

  private static var portForward: ApplicationVerb {
    let job = PortForwardCommand.make()
    return ApplicationVerb(
      name: "port-forward", synopsis: job.synopsis, usage: "[<application>] [<service>] [<local>:]<port>",
      examples: [
        "port-forward db 5432": "The database at 127.0.0.1:5432", "port-forward shop db 15432:5432": "At another port",
      ], help: job.commandLine.help, essentials: [.task, .json], options: job.ownOptions, operands: .ofService,
      leniency: .typedNames
    ) { subject, call in call.handOn(to: job, [subject.application] + subject.words) }
  }

  private static var ui: ApplicationVerb {
    let any = WebUI.make()
    return ApplicationVerb(
      name: "ui", synopsis: any.synopsis, usage: "[<application>]",
      examples: ["ui -authenticate": "Open the web UI, and sign in", "ui -show-url shop": "Print the link to shop"],
      help: any.commandLine.help, essentials: [.authenticate, .showURL, .json], options: any.ownOptions,
      leniency: .all, isNomads: true
    ) { subject, call in call.handOn(to: any, subject.service == nil ? call.arguments : [subject.application]) }
  }

  private static var yes: Option { Option(.yes, help: "Do not ask for confirmation.") }
}
