import Base
import HTTP

/// Finds a node by ID prefix.
enum NodeLookup {
  enum Outcome {
    case found(String)
    /// The message has been printed.
    case failed
  }

  /// Returns the prefix as the API accepts it, without an odd last hexadecimal digit.
  static func sanitized(_ prefix: String) -> String {
    let digits = prefix.filter { $0 != "-" }.count
    return digits % 2 == 0 ? prefix : String(prefix.dropLast())
  }

  /// Finds the one node whose ID begins with `argument`. `noun` is `prefix` or `prefix or id`, depending on the
  /// command; `length` is the number of ID characters to show.
  static func find(
    _ argument: String, noun: String, length: Int, failure: String, _ client: APIClient, _ call: Invocation
  ) -> Outcome {
    if argument.count == 1 {
      call.console.error("Identifier must contain at least two characters.")
      return .failed
    }
    let nodes: [JSONValue]
    do throws(ClientError) {
      nodes = try client.get("/v1/nodes", [("prefix", sanitized(argument))]).array ?? []
    } catch {
      call.console.error("\(failure): \(error.text)")
      return .failed
    }
    switch nodes.count {
    case 0: call.console.error("No node(s) with \(noun) \"\(sanitized(argument))\" found")
    case 1: return .found(nodes[0].text("ID"))
    default:
      call.console.error(
        "Prefix matched multiple nodes\n\n" + table(rows(nodes.newestFirst, idLength: length, verbose: false)))
    }
    return .failed
  }

  /// Returns the rows of a node list, header first.
  static func rows(_ nodes: [JSONValue], idLength: Int, verbose: Bool) -> [[String]] {
    let header =
      verbose
      ? ["ID", "DC", "Name", "Class", "Address", "Version", "Drain", "Eligibility", "Status"]
      : ["ID", "DC", "Name", "Class", "Drain", "Eligibility", "Status"]
    return [header]
      + nodes.map { node in
        [String(node.text("ID").prefix(idLength)), node.text("Datacenter"), node.text("Name"), node.text("NodeClass")]
          + (verbose ? [node.text("Address"), node.text("Version")] : [])
          + ["\(node.flag("Drain"))", node.text("SchedulingEligibility"), node.text("Status")]
      }
  }

  /// Finds the agent's own node ID; prints an error if it has none.
  static func local(_ client: APIClient, _ call: Invocation, failure: String) -> Outcome {
    do throws(ClientError) {
      let answer = try client.get("/v1/agent/self")
      if let id = answer["stats"]?["client"]?["node_id"]?.string, !id.isEmpty { return .found(id) }
      call.console.error("Nomad not running in client mode")
    } catch {
      call.console.error("\(failure): \(error.text)")
    }
    return .failed
  }
}
