import Dashboard
import HTTP

/// Joins the parts of `Dashboard` to HTTP, and to the server or the client.
extension AgentMachine {
  mutating func servePage(_ id: HTTPRequestID, _ request: HTTPRequest) {
    switch pageFiles.answer(request, id) {
    case .respond(let response): send(id, response)
    case .load(let library): events.append(.work(.library(library, settings.readFile)))
    case .wait: break
    }
  }
}
