#cloud-config
# User data for three servers that form a secure cluster by themselves, in any order. Give all three the same, and fill
# in where the files of the release are, a secret from `nomadd secret`, and a DNS name or a cloud's tag that leads to
# them. cloud-init-join.yaml adds a host to a running cluster with a token.
#
# The secret grants full access to the cluster. User data can be read by everybody who may inspect the machines in the
# provider's console or API, and by every process on the host that reaches the metadata service. So run no tasks on
# these servers, and give clients the one from `nomadd secret --client`.
#
# To replace the secret, run `nomadd secret > new.secret` and `nomadd rotate-ca --secret-file new.secret` on a server.
# Only then put the new one into this file, and the one derived from it into the clients' user data. Running hosts stay
# in the cluster, and their replacements join as before.
runcmd:
  - |
    set -e
    export NOMADD_SOURCE='<release-url>'
    curl --fail --silent --show-error --location --retry 5 --output /root/install.sh "$NOMADD_SOURCE/install.sh"
    sh /root/install.sh
    install -m 600 /dev/stdin /etc/nomadd.d/cluster.secret <<'END'
    <secret>
    END
    install -m 644 /dev/stdin /etc/nomadd.d/server.hcl <<'END'
    server {
      enabled          = true
      bootstrap_expect = 3
      retry_join       = ["<known-address>"]
    }
    END
    systemctl enable --now nomadd
