import Base
import Descriptors

/// The directory through which `IssuerMachine` hands certificate orders to the task that runs lego, an ACME client, and
/// gets the results. It never holds a private key.
///
/// The signing request of an order is renamed from `ID.draft` to `ID.csr` by the issuer, and then to `ID.running` and
/// `ID.done` by `script`, which leaves `ID.log` and perhaps `ID.crt` beside it.
struct OrderSpool {
  enum State: Equatable {
    case drafted
    case submitted
    /// `chain` is empty if lego has delivered no certificate.
    case finished(chain: String, log: String)
  }

  let directory: String

  func read() throws(SystemError) -> [String: State] {
    var orders: [String: State] = [:]
    for file in listDirectory(directory) {
      let id = String(file.prefix { $0 != "." })
      switch file.dropFirst(id.count) {
      case ".draft": orders[id] = .drafted
      case ".csr", ".running": orders[id] = .submitted
      case ".done": orders[id] = .finished(chain: try text(of: id + ".crt"), log: try text(of: id + ".log"))
      default: break
      }
    }
    return orders
  }

  func draft(_ id: String, request: [UInt8]) throws(SystemError) {
    try writeFile(path(id + ".draft"), request, mode: 0o644)
  }

  func submit(_ id: String) throws(SystemError) { try renameFile(path(id + ".draft"), to: path(id + ".csr")) }

  func discard(_ id: String) throws(SystemError) {
    for file in listDirectory(directory) where file.hasPrefix(id + ".") { try removeFile(path(file)) }
  }

  private func path(_ file: String) -> String { directory + "/" + file }

  private func text(of file: String) throws(SystemError) -> String {
    fileExists(path(file)) ? String(decoding: try readFile(path(file)), as: UTF8.self) : ""
  }

  /// The program of the lego task, whose image has a shell but cannot run `nomad`. Its arguments go to lego.
  static let script = #"""
    set -eu
    # Some versions of the image have lego in the root directory.
    PATH=$PATH:/
    # An order gets the kill_timeout to finish.
    stopped=
    trap 'stopped=1' INT TERM
    # This is lego's name for an account without an address.
    account=$ACME_EMAIL
    [ -n "$account" ] || account=noemail@example.com
    # A new account key restarts this task, and lego must not use it with the registration of the former key.
    rm -rf /secrets/lego/accounts
    mkdir -p "/secrets/lego/accounts/$ACME_HOST/$account/keys"
    cp /secrets/account.key "/secrets/lego/accounts/$ACME_HOST/$account/keys/$account.key"
    ln -sfn /alloc/data /secrets/lego/certificates
    cd /alloc/data
    while [ -z "$stopped" ]; do
      # An order that has been started is reported, and never started again.
      for file in *.running; do
        [ -e "$file" ] || continue
        id=$(basename "$file" .running)
        touch /secrets/order.log
        # The rest of the log may quote the credentials of a DNS provider.
        grep -o \
          \#(OrderFailure.publicPatterns.map { "-e '\($0)'" }.joined(separator: " \\\n      ")) \
          /secrets/order.log | tail -n 20 >"$id.log"
        if [ -e "$id.crt" ]; then rm /secrets/order.log; else mv /secrets/order.log /secrets/failure.log; fi
        chmod 644 "$id".*
        mv "$file" "$id.done"
      done
      for file in *.csr; do
        [ -e "$file" ] || continue
        id=$(basename "$file" .csr)
        mv "$file" "$id.running"
        : >/secrets/order.log
        timeout 600 lego --accept-tos --email "$ACME_EMAIL" --path /secrets/lego --csr "$id.running" \
          --filename "$id" "$@" run >/secrets/order.log 2>&1 &
        # lego would wait out a rate limit, for days if need be, and hold up all other names.
        while kill -0 $! 2>/dev/null; do
          if grep -q '\#(OrderFailure.rateLimit)' /secrets/order.log; then kill $! 2>/dev/null || break; fi
          sleep 0.2
        done
        wait $! || echo "The order $id has failed."
        continue 2
      done
      sleep 1
    done
    """#
}
