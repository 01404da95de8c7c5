import HTTP

/// Monitors a drain. An operator about to reboot the node needs the allocations to have stopped. nomadd's servers wait
/// for that, but at a deadline Nomad's complete a drain once every allocation is marked to stop.
struct DrainMonitor {
  let id: String
  let client: APIClient
  let call: Invocation

  func log(_ text: String) { call.console.print("\(localTime(unixNow())): \(text)") }

  func follow(ignoresSystemJobs: Bool) -> Int32 {
    let path = "/v1/node/" + id.percentEncoded()
    var known: [String: AllocationView] = [:]
    var query: [Parameter] = []
    var isComplete = false
    return call.attempt("Error monitoring node") {
      while true {
        let (reply, index) = try client.getIndexed(path + "/allocations", query)
        // Block for one second at most, because the drain can end without any change to the allocations.
        query = [("index", "\(max(1, index))"), ("wait", "1s")]
        var remaining = 0
        for new in reply.list(of: AllocationView.self) {
          if let old = known.updateValue(new, forKey: new.id) { report(old, new) }
          let stays = ignoresSystemJobs && new.job.type == "system"
          if !stays, ["pending", "running"].contains(new.clientStatus) { remaining += 1 }
        }
        if !isComplete {
          let node = try client.get(path, as: NodeView.self)
          guard node.drainStrategy.isNull else { continue }
          if node.lastDrain.status == "canceled" { return call.fail("The drain was canceled") }
          log("Drain complete for node \(id)")
          if remaining > 0, ["initializing", "disconnected", "down"].contains(node.status) {
            log("The node is \(node.status), so it cannot confirm that its allocations have stopped")
            return 0
          }
          isComplete = true
        }
        guard remaining == 0 else { continue }
        reportEnd()
        return 0
      }
    }
  }

  /// Whether the end of the drain vouches for all allocations. False if that cannot be found out.
  private var haveServersWaited: Bool {
    guard let servers = try? client.get("/v1/agent/members", as: MembersView.self).members,
      let node = try? client.get("/v1/node/" + id.percentEncoded(), as: NodeView.self)
    else { return false }
    return node.status == "ready" && servers.allSatisfy { $0.status == "left" || !$0.tags.nomadd.isEmpty }
  }

  private func reportEnd() {
    guard ImpactWarnings(client, call).hasLimitedToken(), !haveServersWaited else {
      return log("All allocations on node \"\(id)\" have stopped")
    }
    log("The allocations on node \"\(id)\" that your token may read have stopped")
    call.console.printHint("Allocations in namespaces where your token lacks read-job may still be running.")
  }

  private func report(_ old: AllocationView, _ new: AllocationView) {
    func migrates(_ allocation: AllocationView) -> Bool { allocation.desiredTransition.migrate }
    let name = "Alloc \"\(new.id)\""
    if migrates(new), !migrates(old) { log(name + " marked for migration") }
    if migrates(new), new.desiredStatus != old.desiredStatus { log(name + " draining") }
    let before = old.clientStatus
    let after = new.clientStatus
    if before != after { log("\(name) status \(before) -> \(after)") }
  }
}
