// Checks with Porcupine whether a history of operations on znodes is linearizable.
//
// Usage: linearizability-checker HISTORY.json
//
// The file holds an array of operations (see test/e2e/clients/register-clients.ts). Every znode begins with the value ""
// at version 0. Prints "Ok", "Illegal", or "Unknown" if the search timed out.
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"maps"
	"math"
	"os"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

const searchTimeout = 5 * time.Minute

type operation struct {
	Client int
	Path   string
	// "read", "write" or "cas".
	Kind string
	// "ok", "conflict" for a cas that found another version, or "unknown" if the client got no answer.
	Outcome string
	// The value that was written or read.
	Value string
	// The version that a cas requires.
	ExpectedVersion int
	// The znode's version after the operation, if the outcome is "ok".
	Version int
	CallNs  int64
	// Ignored if the outcome is "unknown".
	ReturnNs int64
}

type znode struct {
	value   string
	version int
}

func step(state, input, _ any) (bool, any) {
	before, op := state.(znode), input.(operation)
	if op.Kind == "read" {
		return before == znode{op.Value, op.Version}, before
	}
	if op.Kind == "cas" && op.ExpectedVersion != before.version {
		return op.Outcome != "ok", before
	}
	after := znode{op.Value, before.version + 1}
	return op.Outcome == "unknown" || (op.Outcome == "ok" && op.Version == after.version), after
}

// Linearizability is compositional, so each znode is checked on its own.
func partitionByPath(history []porcupine.Operation) [][]porcupine.Operation {
	byPath := map[string][]porcupine.Operation{}
	for _, entry := range history {
		path := entry.Input.(operation).Path
		byPath[path] = append(byPath[path], entry)
	}
	return slices.Collect(maps.Values(byPath))
}

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: linearizability-checker HISTORY.json")
	}
	text, err := os.ReadFile(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	var operations []operation
	if err := json.Unmarshal(text, &operations); err != nil {
		log.Fatal(err)
	}
	var history []porcupine.Operation
	for _, op := range operations {
		// An unanswered write may take effect at any later time. If it never did, it is ordered after everything else.
		if op.Outcome == "unknown" {
			op.ReturnNs = math.MaxInt64
		}
		history = append(history, porcupine.Operation{ClientId: op.Client, Input: op, Call: op.CallNs, Return: op.ReturnNs})
	}
	model := porcupine.Model{Partition: partitionByPath, Init: func() any { return znode{} }, Step: step}
	fmt.Println(porcupine.CheckOperationsTimeout(model, history, searchTimeout))
}
