import API
import Base
import Dashboard
import HTTP
import Region
import Server
import Wire

/// The calls and streams that are under way for the dashboard.
struct DashboardLinks {
  enum Link: Hashable {
    case call(LocalCallID)
    case stream(HTTPStream.Source)
  }

  private(set) var tickets: [Link: DashboardTicket] = [:]
  private(set) var links: [DashboardTicket: Link] = [:]
  /// The number of open streams per viewer address.
  private(set) var streamCounts: [IPAddress: Int] = [:]

  mutating func add(_ link: Link, for ticket: DashboardTicket) {
    tickets[link] = ticket
    links[ticket] = link
    if case .stream = link { streamCounts[ticket.host, default: 0] += 1 }
  }

  mutating func remove(_ link: Link) -> DashboardTicket? {
    guard let ticket = tickets.removeValue(forKey: link) else { return nil }
    links[ticket] = nil
    if case .stream = link { streamCounts[ticket.host] = streamCounts[ticket.host].flatMap { $0 > 1 ? $0 - 1 : nil } }
    return ticket
  }
}

/// Connects the `Dashboard` module to HTTP, and to the local server or client.
extension AgentMachine {
  mutating func serveWebUI(_ id: HTTPRequestID, _ request: HTTPRequest) {
    switch webUIFiles.answer(request, id) {
    case .respond(let response): send(id, response)
    case .load(let library): events.append(.work(.library(library, settings.readFile)))
    case .wait: break
    }
  }

  /// Tells the dashboard whether any live server runs Nomad rather than nomadd. Those forward a caller's token to
  /// nodes, so the dashboard then stops querying nodes with a viewer's token on its own.
  mutating func recordNomadServers() {
    dashboard.hasNomadServers = server?.inPlace { $0.knowsLiveNomadServer } ?? false
  }

  /// Executes the dashboard's pending directives. Returns false if there were none.
  mutating func drainDashboard() -> Bool {
    if dashboard.hasViewers { recordNomadServers() }
    let directives = dashboard.takeDirectives()
    for directive in directives { carryOut(directive) }
    return !directives.isEmpty
  }

  private mutating func carryOut(_ directive: DashboardDirective) {
    switch directive {
    case .call(let ticket, let method, let request):
      let call = makeCallID(for: ticket.host)
      dashboardLinks.add(.call(call), for: ticket)
      start(method, request, call)
    case .open(let ticket, let method, let request):
      if let text = refusal(of: method, request, for: ticket.host) {
        return dashboard.handleStreamEnd(ticket, text, at: now)
      }
      guard let source = openSource(method, request, input: [], for: ticket.host) else { return }
      dashboardLinks.add(.stream(source), for: ticket)
    case .cancel(let ticket):
      guard let link = dashboardLinks.links[ticket] else { return }
      _ = dashboardLinks.remove(link)
      switch link {
      case .call(let call): cancel(call, forward: forwards.first { $0.value == call }?.key)
      case .stream(let source): close(source)
      }
    case .pause(let ticket, let isPaused):
      if case .stream(let source)? = dashboardLinks.links[ticket] { pause(source, isPaused) }
    case .send(let id, let message):
      writtenConnections.insert(id.connection)
      http.stream(id, message, at: now.instant, effects: &effects)
    case .respond(let id, let json): respond(id, .plain, .text(json, contentType: "application/json"))
    case .refuse(let id, let failure): respond(id, .plain, .failure(failure))
    case .work(let work): events.append(.work(.dashboard(work)))
    }
  }
}
