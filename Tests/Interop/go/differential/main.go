// Gives the same random input to an agent and to the Go libraries that Nomad is built with, and compares the results:
// HCL expressions, filter expressions and cron expressions. The wording of errors is not compared.
//
// Debian's versions of the libraries are older than Nomad's. To tell such a difference from a bug, run this against a
// Nomad agent.
package main

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"log"
	"math/rand"
	"net/http"
	"os"
	"strings"
)

type object = map[string]any

const refused = "refused"

var (
	address = flag.String("address", "http://127.0.0.1:4646", "an agent without jobs")
	seed    = flag.Int64("seed", 1, "seed of the input")
	count   = flag.Int("count", 3000, "inputs of each kind")
	random  *rand.Rand
)

func main() {
	flag.Parse()
	random = rand.New(rand.NewSource(*seed))
	registerJobs()
	if compare("hcl", tryExpression)+compare("filter", tryFilter)+compare("cron", tryCron) > 0 {
		os.Exit(1)
	}
}

func compare(kind string, try func() (input, library, agent string)) (differing int) {
	invalid := 0
	for i := 0; i < *count; i++ {
		input, library, agent := try()
		if library != agent {
			differing++
			fmt.Printf("%s: %s\tlibrary: %s\tagent: %s\n", kind, input, library, agent)
		} else if library == refused {
			invalid++
		}
	}
	fmt.Printf("%s: %d of %d agree, %d of them refused by both\n", kind, *count-differing, *count, invalid)
	return differing
}

// Returns false if the agent refuses the request.
func ask(method, path string, body, answer any) bool {
	request, err := http.NewRequest(method, *address+path, bytes.NewReader([]byte(encode(body))))
	check(err)
	response, err := http.DefaultClient.Do(request)
	check(err)
	defer response.Body.Close()
	data, err := io.ReadAll(response.Body)
	check(err)
	return response.StatusCode == 200 && json.Unmarshal(data, answer) == nil
}

func encode(value any) string {
	data, err := json.Marshal(value)
	check(err)
	return string(data)
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func pick(choices ...string) string { return choices[random.Intn(len(choices))] }

// Alternatives are separated by " | ", and "<name>" refers to a rule. At depth 0 the rule "name0" is used, if it exists.
type grammar map[string]string

func (rules grammar) expand(name string, depth int) string {
	rule := rules[name]
	if leaf, exists := rules[name+"0"]; exists && (depth <= 0 || random.Intn(5) == 0) {
		rule = leaf
	}
	parts := strings.Split(pick(strings.Split(strings.Join(strings.Fields(rule), " "), " | ")...), "<")
	for i, part := range parts[1:] {
		if inner, rest, _ := strings.Cut(part, ">"); rules[inner] != "" {
			parts[i+1] = rules.expand(inner, depth-1) + rest
		} else {
			parts[i+1] = "<" + part
		}
	}
	return strings.Join(parts, "")
}

// A job that no node can run.
func job(id string) object {
	never := []object{{"LTarget": "${attr.kernel.name}", "Operand": "=", "RTarget": "none"}}
	task := object{"Name": "t", "Driver": "raw_exec", "Config": object{"command": "true"}, "Constraints": never}
	return object{"ID": id, "Type": "batch", "TaskGroups": []object{{"Name": "g", "Tasks": []object{task}}}}
}
