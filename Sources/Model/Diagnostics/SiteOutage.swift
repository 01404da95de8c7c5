import Base
import IngressRecords
import Wire
import Workload

/// Tells the problems of a job with host names as its visitors meet them.
struct SiteOutage {
  let observed: JobObservations
  let nodes: NodeDirectory

  /// The services whose volumes are on a lost host become one problem, with the failures that follow from that. Any
  /// other error of a routed service without instances names the site.
  func telling(_ all: [Diagnostic]) -> [Diagnostic] {
    guard all.contains(where: { $0.severity == .error }) else { return all }
    let routed: [(group: String, names: [String])] = (observed.job.details?.job.groups ?? []).map { group in
      (group.name, group.allServices.flatMap { TraefikTags.hostNames(in: $0.tags) })
    }.filter { !$0.names.isEmpty }
    guard !routed.isEmpty else { return all }
    let running: Set<String> = Set(observed.groups.filter { $0.running > 0 }.map(\.name))
    let dead: [(group: String, names: [String])] = routed.filter { !running.contains($0.group) }
    let stranded: [Diagnostic] = all.filter { $0.severity == .error && !$0.strandedVolumes.isEmpty }
    guard let first: Diagnostic = stranded.first else {
      return all.map { original in
        guard original.severity == .error, let site = dead.first(where: { $0.group == original.group }) else {
          return original
        }
        var diagnostic: Diagnostic = original
        diagnostic.summary = "\(Self.subject(site.names)) down. \(original.summary)"
        return diagnostic
      }
    }
    let groups: String = listed(stranded.map(\.group))
    let names: String = Self.subject((dead.isEmpty ? routed : dead).flatMap(\.names))
    var site: Diagnostic = observed.diagnostic(
      .siteDown, .error, dead.isEmpty ? "\(names) without \(groups)." : "\(names) down.")
    let host: String = nodes[RecordID(first.nodeID)]?.row.name ?? "its host"
    site.since = stranded.map(\.since).min() ?? 0
    site.nodeID = first.nodeID
    site.strandedVolumes = stranded.flatMap(\.strandedVolumes)
    site.liveHost = nodes.emptiest?.row.name ?? ""
    site.cause = "The volumes of \(groups) are on \(host), which is down."
    site.remedy = "Bring \(host) back."
    site.actions = first.actions
    let consequences: [Diagnostic.Kind] = [.crashing, .stalled, .checksFailing, .serviceUnhealthy]
    return [site] + all.filter { $0.strandedVolumes.isEmpty && !consequences.contains($0.kind) }
  }

  private static func subject(_ names: [String]) -> String {
    let sorted: [String] = Set(names).sorted().map(\.withoutControls)
    return sorted.count > 2
      ? "\(sorted[0]) and \(sorted.count - 1) more are" : listed(sorted) + (sorted.count > 1 ? " are" : " is")
  }
}

extension [Diagnostic] {
  /// Moves the offers to restore into the problems of the sites that lack those volumes. One command restores all
  /// volumes of an application.
  var foldingLostVolumes: [Diagnostic] {
    let offers: [Diagnostic] = filter { $0.kind == .volumeLost && !$0.actions.isEmpty }
    let covered: Set<String> = Set(filter { $0.kind == .siteDown }.flatMap(\.strandedVolumes))
    return compactMap { original in
      if offers.contains(original), covered.contains(original.volumeID) { return nil }
      guard original.kind == .siteDown,
        let offer: Diagnostic = offers.first(where: { original.strandedVolumes.contains($0.volumeID) })
      else { return original }
      let host: String = "-node " + (original.liveHost.isEmpty ? "HOST" : original.liveHost.forShell)
      var site: Diagnostic = original
      site.volumeID = offer.volumeID
      site.cause = sentences(original.cause, offer.cause)
      site.remedy = offer.remedy.replacing("-node HOST", with: host)
      site.actions = [
        Diagnostic.Action(.volume, "Restore", offer.actions[0].command.replacing("-node HOST", with: host))
      ]
      return site
    }
  }
}
