import JobSchema

/// The mounts that Nomad's rules allow, although they lose or corrupt data.
public enum DataRisks {
  /// One sentence for each risk of an admitted job, with its remedy. The servers warn of them, because they take every
  /// job that Nomad's would. `nomad deploy` refuses them, and the servers do so for the jobs that it has made.
  public static func sentences(for job: JobDefinition) -> [String] {
    NamedVolumes.warnings(for: job) + SharedVolumes.warnings(for: job)
  }

  /// The first risk that a change brings. One that the job has already does not stand in the way of a repair.
  public static func first(in job: JobDefinition, beyond current: JobDefinition) -> String? {
    let all: [String] = sentences(for: job)
    let known: [String] = all.isEmpty ? [] : sentences(for: current)
    return all.first { !known.contains($0) }
  }
}
