import JobSchema

/// The mounts that Nomad's rules allow, although they lose or corrupt data.
public enum DataRisks {
  /// The risks of an admitted job. Each text has its remedy.
  public static func all(in job: JobDefinition) -> [JobRisk] {
    NamedVolumes.risks(in: job) + SharedVolumes.risks(in: job)
  }
}
