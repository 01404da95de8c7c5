"""Job files that must work alike on both programs."""
import json

from harness import Failure, Refusal, Steps, expect, expect_in
from harness.issuer import openssl

CASES = Steps()


def template(source, destination, *options):
    return "\n".join(["template {", f"data = {json.dumps(source)}", f'destination = "{destination}"', *options, "}\n"])


def secret(name, provider, path, config=""):
    return f'secret "{name}" {{\nprovider = "{provider}"\npath = "{path}"\n{config}\n}}\n'


@CASES.add
def a_task_gets_a_token_that_names_it(region):
    task = region.run("token", "vault {}", 'echo "$VAULT_TOKEN/$VAULT_ADDR"')
    token = task.lines(1)[0].removesuffix("/")
    for path, mode in [("secrets/vault_token", 0o644), ("private/vault_token", 0o600)]:
        expect((task.read(path), (task.folder / "t" / path).stat().st_mode & 0o777), (token, mode))
    expect(region.vault.ask("auth/token/lookup-self", token=token)["data"]["meta"], {
        "place": "token@dc1", "role": "usual"})
    task.restart()
    expect(task.lines(2)[1], token + "/")


@CASES.add
def a_token_can_be_hidden_from_its_task(region):
    region.vault.ask("one/hidden", {"v": "seen"})
    blocks = "vault {\nenv = false\ndisable_file = true\n}\n"
    blocks += template('{{ (secret "one/hidden").Data.v }}', "local/v")
    task = region.run("hidden", blocks, 'echo "$(cat local/v secrets/vault_token)$VAULT_TOKEN"')
    expect(task.lines(1), ["seen"])


@CASES.add
def templates_read_list_and_write(region):
    for version in ["old", "new"]:
        region.vault.ask("secret/data/app/a%20b", {"data": {"s": version, "n": 5, "f": 1234567.5, "o": {"k": [1, 2]}}})
    region.vault.ask("secret/data/app/c/d", {"data": {}})
    cases = {
        '{{ (secret "secret/app/a b").Data.data.s }}': "new",
        '{{ with secret "/secret/data/app/a b?version=1" }}{{ .Data.data.s }} {{ .Data.metadata.version }}{{ end }}':
            "old 1",
        '{{ with (secret "secret/app/a b").Data.data }}{{ printf "%s %s" .n .f }} {{ eq .n "5" }} {{ .o }} {{ .x }} '
        '{{ toJSON . }}{{ end }}':
            '5 1234567.5 true map[k:[1 2]] <no value> {"f":1234567.5,"n":5,"o":{"k":[1,2]},"s":"new"}',
        '{{ secrets "secret/app/" }} {{ secrets "secret/metadata/app" }} {{ secrets "one/none" }}':
            "[a b c/] [a b c/] []",
        '{{ (secret "secret/written" "k=v=w").Data.version }}': "1",
        '{{ with secret "auth/token/create" "ttl=1h" }}{{ .Auth.LeaseDuration }} {{ .Auth.Policies }}{{ end }}':
            "3600 [default tasks]",
        '{{ if env "VAULT_TOKEN" }}set{{ end }}': "set",
    }
    task = region.run("read", "vault {}\n" + template("\n".join(cases) + "\n", "local/v"), "cat local/v")
    expect(task.lines(len(cases)), list(cases.values()))
    expect(region.vault.ask("secret/data/written")["data"]["data"], {"k": "v=w"})


@CASES.add
def a_certificate_comes_with_its_key(region):
    source = '{{ with pkiCert "pki/issue/any" "common_name=web" "ttl=1h" }}{{ .Cert }}{{ .Key }}{{ .CA }}{{ end }}'
    pem = region.run("pki", "vault {}\n" + template(source, "secrets/v"), "cat secrets/v").await_output().encode()
    expect(openssl("x509", "-noout", "-pubkey", given=pem), openssl("pkey", "-pubout", given=pem))
    expect(pem.count(b"\n-----BEGIN"), 2)


@CASES.add
def secret_blocks_fill_env_and_config(region):
    region.vault.ask("secret/data/block", {"data": {"a": "two", "n": 2}})
    region.vault.ask("one/block", {"a": "one"})
    blocks = "vault {}\n" + secret("v", "vault", "secret/data/block", 'config { engine = "kv_v2" }')
    blocks += secret("o", "vault", "one/block") + secret("n", "nomad", "nomad/jobs/blocks")
    blocks += 'env { K = "${secret.v.a} ${secret.v.n} ${secret.o.a}" }\n'
    blocks += template('{{ env "K" }}', "local/v")
    task = region.run("blocks", blocks, 'echo "$(cat local/v) $1"', argument="${secret.n.a}")
    task.await_event("Missing: nomad.var.block(nomad/jobs/blocks@default.global)")
    region.server.ask("var/nomad/jobs/blocks", {"Items": {"a": "late"}}, "PUT")
    expect(task.lines(1), ["two 2 one late"])
    region.server.ask("var/nomad/jobs/blocks", {"Items": {"a": "later"}}, "PUT")
    task.restart()
    expect(*task.lines(2))


@CASES.add
def a_revoked_token_is_replaced(region):
    region.vault.role("brief", token_period="8s")
    blocks = 'vault {\nrole = "brief"\nchange_mode = "signal"\nchange_signal = "sigusr1"\n}'
    task = region.run("revoked", blocks, "show() { cat secrets/vault_token; echo; }; trap show USR1; show")
    region.vault.ask("auth/token/revoke", {"token": task.lines(1)[0]})
    old, new = task.lines(2)[:2]
    expect(old == new, False)
    task.await_event("Vault: new Vault token acquired")
    task.stop()


@CASES.add
def an_unknown_role_fails_the_task(region):
    task = region.run("role", 'vault { role = "none" }')
    task.await_event("Vault: failed to derive vault token: ")
    expect_in(task.events, 'role "none" could not be found')


@CASES.add
def a_task_waits_for_a_secret(region):
    blocks = "vault {}\n" + template('{{ (secret "one/late").Data.v }}\n', "local/v")
    task = region.run("missing", blocks, "cat local/v")
    task.await_event("Missing: vault.read(one/late)")
    region.vault.ask("one/late", {"v": "here"})
    expect(task.lines(1), ["here"])


@CASES.add
def servers_refuse_what_cannot_work(region):
    for blocks, text in [
        ('vault { cluster = "other" }', 'Vault "other" not enabled but used in the job'),
        ('vault { namespace = "ns1" }', "multiple Vault namespaces requires Nomad Enterprise, Namespaces: ns1"),
        ('vault { change_mode = "x" }', 'Unknown change mode "x"'),
        (secret("s", "vault", "p"), 'Secret "s" has provider "vault" but no vault block'),
        (secret("a-b", "nomad", "p"), "secret name must match regex"),
    ]:
        try:
            region.run("refused", blocks)
        except Refusal as refusal:
            expect_in(refusal.text, text)
        else:
            raise Failure(f"accepted: {blocks}")
