import APIClient
import Base

/// `nomad ingress update`: replaces the image in the stored file of a job, so that all options and edits stay.
package struct ImageUpdate {
  private let client: IngressClient
  private let timeout: Interval
  private let call: any IngressCall

  /// `timeout` limits each wait for a job.
  package init(_ client: IngressClient, timeout: Interval, _ call: any IngressCall) {
    self.client = client
    self.timeout = timeout
    self.call = call
  }

  /// Runs the job with the `chosen` image, or else with the default unless the operator has chosen one before.
  /// Returns false if the job does not work with it, and has got its former image back.
  package func update(_ job: IngressJob, to chosen: String?) throws -> Bool {
    let path = "/v1/job/" + job.rawValue
    guard let stored = try client.find(path, as: JobView.self), !stored.stop else {
      throw IngressProblem("The job \(job.rawValue) is not running.", remedy: "Run 'nomad ingress init'.")
    }
    let flag = "-\(job.container)-image"
    var settings = try client.read(IngressClient.Path.settings)
    let given = settings.items["options", default: ""].split(separator: " ").map(String.init)
    let former = stored.image(ofTask: job.container)
    let keepsChoice = chosen == nil && given.contains(flag) && ImagePin.name(of: former) != job.defaultImage
    let standard: String =
      chosen == nil ? try ImagePin.standard(for: job, client, at: call.unixSeconds) : job.defaultImage
    let wanted = keepsChoice ? former : chosen ?? standard
    var image = ImagePin.pinned(wanted, client, call)
    // A registry that does not answer must not take a pin away.
    if former.hasPrefix(image + "@") { image = former }
    if keepsChoice, image == former {
      call.printResult("The job \(job.rawValue) keeps \(former), which you chose. Name another with \(flag).")
      return true
    }
    if image != former {
      let source = try client.find(path + "/submission", [("version", "\(stored.version)")], as: SubmissionView.self)
      guard let file = source?.source, let changed = IngressJob.replacing(former, with: image, in: file) else {
        throw IngressProblem(
          "The stored file of the job \(job.rawValue) does not name its image.",
          remedy: "Change the image in your own file, or repeat 'nomad ingress init' with -force.")
      }
      let working = try IngressJobHealth(job, client, at: call.unixSeconds).workingNodes.count
      call.printResult("==> Replacing \(former) with \(image)")
      let health = try run(job, changed)
      // A client that was broken before must not keep a security fix from the others.
      guard health.workingNodes.count >= max(working, 1) else {
        for problem in health.problems { call.printError("\(problem)".withoutControls()) }
        call.printResult("==> Going back to \(former)")
        for problem in try run(job, file).problems { call.printError("\(problem)".withoutControls()) }
        return false
      }
    }
    // A later `init` must not undo the choice by leaving the flag out.
    if given.contains(flag) != (keepsChoice || wanted != standard) {
      let names = given.contains(flag) ? given.filter { $0 != flag } : given + [flag]
      settings.items["options"] = names.isEmpty ? nil : names.joined(separator: " ")
      try client.write(settings.items, to: IngressClient.Path.settings, at: settings.index)
      try IngressJob.certificates.wait(after: nil, until: deadline, client, call)
    }
    call.printResult("The job \(job.rawValue) has \(image).")
    return true
  }

  private var deadline: Interval { Interval(nanoseconds: call.wallTime.unixNanoseconds) + timeout }

  private func run(_ job: IngressJob, _ file: String) throws -> IngressJobHealth {
    try job.wait(after: job.register(file, client, call), until: deadline, client, call)
    return try IngressJobHealth(job, client, at: call.unixSeconds)
  }
}
