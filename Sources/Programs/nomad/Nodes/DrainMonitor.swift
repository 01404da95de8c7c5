import HTTP

/// Monitors a drain. Servers complete it once every allocation is marked to stop, but an operator about to reboot the
/// node needs them to have actually stopped.
struct DrainMonitor {
  let id: String
  let client: APIClient
  let call: Invocation

  func log(_ text: String) { call.console.print("\(localTime(unixNow())): \(text)") }

  func follow(ignoresSystemJobs: Bool) -> Int32 {
    let path = "/v1/node/" + id.percentEncoded()
    var known: [String: JSONValue] = [:]
    var query: [Parameter] = []
    var isComplete = false
    return call.attempt("Error monitoring node") {
      while true {
        let (list, index) = try client.getIndexed(path + "/allocations", query)
        // A short wait, because the node can change without its allocations.
        query = [("index", "\(max(1, index))"), ("wait", "1s")]
        var remaining = 0
        for new in list.array ?? [] {
          if let old = known.updateValue(new, forKey: new.text("ID")) { report(old, new) }
          let stays = ignoresSystemJobs && new["Job"]?.text("Type") == "system"
          if !stays, ["pending", "running"].contains(new.text("ClientStatus")) { remaining += 1 }
        }
        if !isComplete {
          let node = try client.get(path)
          guard node["DrainStrategy"]?.object == nil else { continue }
          if node["LastDrain"]?.text("Status") == "canceled" { return call.fail("The drain was canceled") }
          log("Drain complete for node \(id)")
          isComplete = true
        }
        guard remaining == 0 else { continue }
        log("All allocations on node \"\(id)\" have stopped")
        return 0
      }
    }
  }

  private func report(_ old: JSONValue, _ new: JSONValue) {
    func migrates(_ allocation: JSONValue) -> Bool { allocation["DesiredTransition"]?.flag("Migrate") ?? false }
    let name = "Alloc \"\(new.text("ID"))\""
    if migrates(new), !migrates(old) { log(name + " marked for migration") }
    if migrates(new), new.text("DesiredStatus") != old.text("DesiredStatus") { log(name + " draining") }
    let before = old.text("ClientStatus")
    let after = new.text("ClientStatus")
    if before != after { log("\(name) status \(before) -> \(after)") }
  }
}
