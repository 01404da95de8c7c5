import Base
import Crypto

/// The settings from `-ca-cert` and the other TLS flags. They apply to `https://` addresses only.
package struct CommandTLS {
  /// The trusted CAs; `nil` for those of the operating system.
  package var authorities: [Certificate]?
  package var credentials: TLSContext.Credentials?
  /// The name that the agent's certificate must have; empty for the host of its address.
  package var serverName: String
  package var verifies = true

  package init(serverName: String = "") { self.serverName = serverName }

  /// Each session has its own TLS context, because commands send requests from several threads.
  package func makeSession(with address: Address) throws(TransportError) -> TLSSession {
    do {
      let context = try TLSContext(trusting: verifies ? authorities : [], showing: credentials)
      return try TLSSession(
        .dialHost(name: serverName.isEmpty ? address.host : serverName, verifies: verifies), in: context)
    } catch {
      throw TransportError(text: "tls: \(error)")
    }
  }
}
