import Base

/// What happened in one or several runs.
public struct SimulationStatistics: Sendable {
  public var runs = 0
  public var events = 0
  public var virtualTime = Interval.zero
  public var datagrams = 0
  public var datagramsLost = 0
  public var datagramsDuplicated = 0
  public var streams = 0
  public var segmentsDelayed = 0
  public var streamsReset = 0
  public var partitions = 0
  public var kills = 0
  public var powerCuts = 0
  public var writesLost = 0
  /// Acknowledged changes only.
  public var jobChanges = 0
  public var taskStarts = 0
  /// Only those that were reported as successful.
  public var moves = 0, restores = 0, pushes = 0
  public var blobsRemoved = 0
  /// Releases that have succeeded and failed, and the reboots that hosts have carried out.
  public var releases = 0, failedReleases = 0, reboots = 0
  /// From the last start to a leader that all servers know.
  public var slowestFormation = Interval.zero

  public init() {}

  /// All injected faults.
  public var faults: Int {
    datagramsLost + datagramsDuplicated + segmentsDelayed + streamsReset + partitions + kills + powerCuts
  }

  public static func += (a: inout SimulationStatistics, b: SimulationStatistics) {
    a.runs += b.runs
    a.events += b.events
    a.virtualTime = a.virtualTime + b.virtualTime
    a.datagrams += b.datagrams
    a.datagramsLost += b.datagramsLost
    a.datagramsDuplicated += b.datagramsDuplicated
    a.streams += b.streams
    a.segmentsDelayed += b.segmentsDelayed
    a.streamsReset += b.streamsReset
    a.partitions += b.partitions
    a.kills += b.kills
    a.powerCuts += b.powerCuts
    a.writesLost += b.writesLost
    a.jobChanges += b.jobChanges
    a.taskStarts += b.taskStarts
    a.moves += b.moves
    a.restores += b.restores
    a.pushes += b.pushes
    a.blobsRemoved += b.blobsRemoved
    a.releases += b.releases
    a.failedReleases += b.failedReleases
    a.reboots += b.reboots
    a.slowestFormation = max(a.slowestFormation, b.slowestFormation)
  }
}

extension SimulationStatistics: CustomStringConvertible {
  public var description: String {
    let totals =
      "\(runs) runs, \(faults) faults (\(partitions) partitions, \(kills) kills, \(powerCuts) power cuts, "
      + "\(writesLost) unsynced writes lost, \(datagramsLost) datagrams lost, \(datagramsDuplicated) duplicated, "
      + "\(segmentsDelayed) segments delayed, \(streamsReset) streams reset), "
      + "\(Int(virtualTime.seconds)) s of virtual time, \(events) events"
    let data =
      pushes > 0 ? ", \(moves) moves, \(restores) restores, \(pushes) pushes, \(blobsRemoved) blobs removed" : ""
    let released = releases > 0 ? ", \(releases) releases, \(failedReleases) failed ones, \(reboots) reboots" : ""
    return "\(totals)\(data)\(released)" + (jobChanges > 0 ? ", \(jobChanges) job changes" : "")
      + (taskStarts > 0 ? ", \(taskStarts) task starts" : "")
      + (slowestFormation > .zero ? ", slowest formation \(slowestFormation.milliseconds) ms" : "")
  }
}
