import Base
import Configuration
import Durable
import Region
import Server

/// What servers remember of `nomad server leave`: the one that has left, and those that remain.
extension ServerSecrets {
  /// Exists from `nomad server leave` until `nomadd join` or `nomadd init`.
  package var departureFile: SmallFile { SmallFile(directory + "/left") }
  /// Holds `RegionMachine.reducedSize` in decimal.
  fileprivate var sizeFile: SmallFile { SmallFile(directory + "/reduced-size") }

  /// Nil if the file is missing or damaged, which at worst brings back a warning about missing servers.
  var reducedSize: Int? { (try? sizeFile.text()).flatMap { Int($0) }.map { max(1, $0) } }

  /// Why this server does not start; nil unless it has left its cluster.
  var reasonToStayOut: String? {
    guard SmallFile.exists(departureFile.path) else { return nil }
    let remedy = SmallFile.exists(authorityFile.path) ? "run `nomadd join` with a token, or " : ""
    return "this server has left its cluster, and stays out. To bring it back, \(remedy)remove \(departureFile.path)"
  }
}

/// These files are small and rarely change, so they are written on the loop.
extension AgentShell {
  func storeDeparture() {
    var failure: String?
    if configuration.serverDirectory != nil {
      do { try ServerSecrets(configuration).departureFile.replace([]) } catch { failure = "\(error)" }
    }
    agent.departureStored(failure: failure, at: loop.moment)
  }

  func storeReducedSize() {
    guard let size = agent.server?.region.reducedSize, let secrets = try? ServerSecrets(configuration),
      size != secrets.reducedSize
    else { return }
    do throws(DurableError) { try secrets.sizeFile.replace(Array("\(size)".utf8)) } catch {
      agent.effects.log.log(.warn, "nomad", "cannot note the cluster's new size", ["error": "\(error)"])
    }
  }
}
