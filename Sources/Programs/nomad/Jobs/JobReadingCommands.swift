import Base
import Flags
import HTTP
import JobRules
import Patterns

/// `nomad job validate`.
enum JobValidateCommand {
  static func make() -> Subcommand {
    Subcommand(
      words: ["job", "validate"], synopsis: "Look for mistakes in a job file", usage: "[options] <path>",
      help: "Validates a job file. Without an agent, it is not checked against the servers' limits.",
      options: SubmittedJob.options, run: run)
  }

  private static func run(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count == 1 else { return call.failWithUsage("This command takes one argument: <path>") }
    guard let submitted = SubmittedJob.read(call), let client = submitted.client(call) else { return 1 }
    do throws(ClientError) {
      let body: RequestBody<JobRequestField> = [.job: .object(submitted.job)]
      let answer = try client.json(client.put("/v1/validate/job", [], body)).as(ValidationView.self)
      return show(errors: answer.error, warnings: answer.warnings, of: submitted, call)
    } catch {
      guard error.code.isUnreachable else { return call.fail("Error validating job: \(error.text)") }
      call.console.print(
        "No agent answered, so the config blocks of the tasks were not checked.\n")
      return validateLocally(submitted, call)
    }
  }

  private static func validateLocally(_ submitted: SubmittedJob, _ call: Invocation) -> Int32 {
    var admission = Admission()
    // Only the servers know their limits; assume the most permissive ones. Zero means no limit.
    admission.settings.priorityMax = 32_766
    admission.settings.countMax = 0
    admission.settings.totalBytesMax = 0
    do {
      let validationResult = admission.validationResult(
        on: try admission.canonicalize(submitted.job),
        in: JobRules.ValidationContext(
          hasNamespace: { _ in true }, hasNodePool: { _ in true }, zones: LaunchTime.timeZones,
          regularExpressionError: syntaxError(inPattern:)))
      return show(errors: validationResult.errorText, warnings: validationResult.warningText, of: submitted, call)
    } catch {
      return call.fail("Error validating job: \(error.text)")
    }
  }

  @Sendable private static func syntaxError(inPattern text: String) -> String? {
    do throws(PatternError) {
      _ = try Pattern(text)
      return nil
    } catch {
      return error.description
    }
  }

  private static func show(errors: String, warnings: String, of job: SubmittedJob, _ call: Invocation) -> Int32 {
    guard errors.isEmpty else { return call.fail("Job validation errors:\n\(errors)") }
    RegistrationOutput.printWarnings(warnings, about: job, call)
    call.console.print("Job validation successful")
    return 0
  }
}

/// `nomad job inspect`.
enum JobInspectCommand {
  static func make() -> Subcommand {
    Subcommand(
      words: ["job", "inspect"], synopsis: "Print a job as the servers store it", usage: "[options] <job>",
      help: "Prints a job as JSON, or as the originally submitted source.",
      options: [
        Option(.version, .integer(), "<number>", "Print this version."), JobCommands.json,
        Option(.hcl, help: "Print the source of the job."),
        Option(.withVars, help: "With -hcl: also print the command that submits the job again."),
      ], run: run)
  }

  private static func run(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count == 1 else { return call.failWithUsage("This command takes one argument: <job>") }
    let wantsSource = call.flags.bool(.hcl)
    if call.flags.bool(.withVars), !wantsSource { return call.fail("can only use -with-vars with -hcl") }
    guard let client = call.client(), let match = JobLookup.find(call.arguments[0], client, call) else { return 1 }
    return call.attempt("Error inspecting job") {
      let job: JobView
      if let number = call.flags.ifGiven(.version, call.flags.integer) {
        let versions = try match.client.get(match.path + "/versions", [("diffs", "false")], as: JobVersionsView.self)
          .versions
        guard let version = versions.first(where: { $0.version == Int64(number) }) else {
          return call.fail("Error inspecting job: job \"\(match.id)\" with version \(number) couldn't be found")
        }
        job = version
      } else {
        job = try match.client.get(match.path, as: JobView.self)
      }
      if wantsSource { return try printSource(of: job, match, call) }
      let shown = job.json.without("TaskGroups.Services.Namespace")
      return call.printJSONOrTemplate(call.flags.isGiven(.t) ? shown : ["Job": shown])
    }
  }

  private static func printSource(
    of job: JobView, _ match: JobLookup.Match, _ call: Invocation
  ) throws(ClientError) -> Int32 {
    let submission = try match.client.get(
      match.path + "/submission", [("version", "\(job.version)")], as: SubmissionView.self)
    call.console.print(submission.source)
    guard call.flags.bool(.withVars) else { return 0 }
    let namespace = job.namespace.shellQuoted
    var options = submission.variableFlags.map {
      "-var " + "\($0.name)=\($0.value.string ?? "")".shellQuoted
    }
    let file = submission.variables.trimmed()
    if !file.isEmpty { options.append("-var-file <(printf '%s\\n' \(file.shellQuoted))") }
    if submission.format == "json" { options.append("-json") }
    call.console.error(
      """

      To run this job as originally submitted:

      $ nomad job inspect -namespace \(namespace) -version \(job.version) -hcl \(match.id.shellQuoted) |
          nomad job run -namespace \(namespace) \((options + ["-"]).joined(separator: " "))

      """)
    return 0
  }
}

/// `nomad job history`.
enum JobHistoryCommand {
  static func make() -> Subcommand {
    Subcommand(
      words: ["job", "history"], synopsis: "List a job's versions, and what changed", usage: "[options] <job>",
      help: "Lists the versions of a job, newest first.",
      options: [
        Option(.p, help: "Show what each version changed."),
        Option(.full, help: "Print the full job for each version."),
        Option(.version, .string, "<number>", "Show only this version."),
        Option(.diffVersion, .string, "<number>", "With -p: compare with this version."),
        Option(.diffTag, .string, "<name>", "With -p: compare with the version that has this tag."), JobCommands.json,
      ], run: run)
  }

  private static func run(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count == 1 else { return call.failWithUsage("This command takes one argument: <job>") }
    let flags = call.flags
    if call.wantsJSONOrTemplate, flags.bool(.p) || flags.bool(.full) {
      return call.fail("Leave out -p and -full to use -json or -t")
    }
    if !flags.bool(.p), flags.isGiven(.diffTag) || flags.isGiven(.diffVersion) {
      return call.fail("Add -p to use -diff-tag or -diff-version")
    }
    guard let client = call.client(), let match = JobLookup.find(call.arguments[0], client, call) else { return 1 }
    var query = [("diffs", "\(flags.bool(.p))")]
    for (option, name) in [(FlagName.diffVersion, "diff_version"), (.diffTag, "diff_tag")] where flags.isGiven(option) {
      query.append((name, flags.string(option)))
    }
    return call.attempt("Error retrieving job versions") {
      let answer = try match.client.get(match.path + "/versions", query, as: JobVersionsView.self)
      let versions = answer.versions
      var texts = versions.enumerated().map { text($0.element, answer.diffs, $0.offset, match, call) }
      var shown = versions
      if let word = flags.ifGiven(.version, flags.string) {
        guard let number = UInt64(word) else {
          return call.fail("Error parsing version value \(word.goQuoted): \(word.goQuoted) is not a valid number")
        }
        guard let position = versions.firstIndex(where: { $0.version == number }) else {
          return call.fail("Version \(number) not found")
        }
        texts = [texts[position]]
        shown = [versions[position]]
      }
      if call.wantsJSONOrTemplate { return call.printJSONOrTemplate(shown.json) }
      call.console.print(texts.joined(separator: "\n\n"))
      TimelineCommand.printHint(job: match.id, in: match.client.namespace, call)
      return 0
    }
  }

  private static func text(
    _ version: JobView, _ differences: [DiffView], _ position: Int, _ match: JobLookup.Match, _ call: Invocation
  )
    -> String
  {
    var pairs = [
      ("Version", "\(version.version)"), ("Stable", "\(version.stable)"),
      ("Submit Date", version.submitTime.text),
    ]
    let accessor = version.nomadTokenID
    let author = [version.submittedBy, accessor.isEmpty ? "" : "(token \(accessor.prefix(8)))"]
    if author != ["", ""] { pairs.append(("Submitted By", author.filter { !$0.isEmpty }.joined(separator: " "))) }
    if let commit = FormerRelease.commit(of: version, match) { pairs.append(("Commit", commit)) }
    if let tag = version.versionTag, !tag.isNull {
      pairs += [("Tag Name", tag.name), ("Tag Description", tag.description)]
    }
    if differences.indices.contains(position), differences[position].type != "None" {
      pairs.append(
        (
          "Diff",
          "\n" + JobDiffFormatter(console: call.console, isVerbose: call.flags.bool(.full)).text(differences[position])
        ))
    }
    if call.flags.bool(.full) {
      pairs.append(("Full", "JSON Job:\n" + JSONValue.object(["Job": version.json]).sorted.text(pretty: true)))
    }
    return keyValues(pairs)
  }
}
