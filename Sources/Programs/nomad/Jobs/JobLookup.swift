import HTTP

/// Finds a command's target job by ID or prefix.
struct JobLookup {
  enum Kind {
    case any, parameterized, periodic

    var filter: [Parameter] {
      switch self {
      case .any: []
      case .parameterized: [("filter", #"ParentID == "" and ParameterizedJob is not nil"#)]
      case .periodic: [("filter", "Periodic is not nil")]
      }
    }

    /// The same test as `filter`, for a job's stub.
    func includes(_ job: JobView) -> Bool {
      switch self {
      case .any: true
      case .parameterized: job.parentID.isEmpty && job.parameterizedJob.json.bool == true
      case .periodic: job.periodic.bool == true
      }
    }

    var adjective: String {
      switch self {
      case .any: ""
      case .parameterized: "parameterized "
      case .periodic: "periodic "
      }
    }
  }

  /// A job that was found.
  struct Match {
    /// The job's stub from the list of jobs.
    var job: JobView
    /// A client for the job's namespace.
    var client: APIClient
    /// The servers no longer know the job, so only its ID is there.
    var isGone = false

    var id: String { job.id }
    var path: String { "/v1/job/\(id.percentEncoded())" }
    /// Names the job on a command line.
    var arguments: String {
      (["", "default"].contains(client.namespace) ? "" : "-namespace=\(client.namespace.shellQuoted) ") + id.shellQuoted
    }
    /// Whether the job is periodic or parameterized, so that only its children have allocations.
    var hasRuns: Bool { job.periodic.bool == true || job.parameterizedJob.json.bool == true }

    /// The ID of the newest child of a periodic or parameterized job; `nil` if there is none.
    func latestRun() throws(ClientError) -> String? {
      guard hasRuns else { return nil }
      let runs = try client.list("/v1/jobs", [("prefix", id + "/")], of: JobView.self)
      return runs.filter { $0.parentID == id }.max { $0.createIndex < $1.createIndex }?.id
    }
  }

  /// Prints an error and returns `nil` unless exactly one matches. If no job has exactly this ID, `hasHistory` says
  /// whether one has had it, which then goes before those that only begin with it.
  static func find(
    _ argument: String, _ client: APIClient, _ call: Invocation, _ kind: Kind = .any, hasHistory: () -> Bool = { false }
  ) -> Match? {
    do throws(ClientError) {
      let jobs = try candidates(argument, client, kind)
      // Several namespaces may have a job with exactly this ID.
      let exact = jobs.filter { $0.id == argument }
      if exact.isEmpty, hasHistory() {
        return Match(job: JobView(json: ["ID": .string(argument)]), client: client, isGone: true)
      }
      guard let first = exact.first ?? jobs.first else {
        call.console.error("No \(kind.adjective)job(s) with prefix or ID \"\(argument)\" found")
        return nil
      }
      guard jobs.count == 1 || exact.count == 1 else {
        call.console.error(
          "Prefix \"\(argument)\" matched multiple jobs\n\n" + jobTable(jobs, withNamespace: client.namespace == "*"))
        return nil
      }
      var match = Match(job: first, client: client)
      match.client.namespace = first.namespace
      return match
    } catch {
      call.console.error("Error querying job prefix \"\(argument)\": \(error.text)")
      return nil
    }
  }

  private static func candidates(_ prefix: String, _ client: APIClient, _ kind: Kind) throws(ClientError) -> [JobView] {
    do throws(ClientError) {
      return try client.list("/v1/jobs", [("prefix", prefix), ("per_page", "20")] + kind.filter, of: JobView.self)
    } catch {
      // The filters of Nomad 1.9.7 lack `is not nil`.
      guard error.status == 400, kind != .any else { throw error }
      return try client.list("/v1/jobs", [("prefix", prefix)], of: JobView.self).filter { kind.includes($0) }
    }
  }
}
