// Checks with Porcupine that a history of transactions is strictly serializable. ../serializable.rs writes the history.
//
// Each line of the standard input is a transaction in JSON. The four registers of a group form one object.
package main

import (
	"encoding/json"
	"fmt"
	"io"
	"log"
	"math"
	"os"
	"time"

	"github.com/anishathalye/porcupine"
)

// A register that was never written has the value 0.
type registers [4]int64

type transaction struct {
	Group int
	// "audit" returns all registers. "swap" exchanges the first two of Keys. "set" writes Number to them.
	// "guarded" writes Number to the second and third of Keys, if the first is above Threshold.
	Kind      string
	Keys      [4]int
	Number    int64
	Threshold int64
	// The old values of the first so many Keys.
	Seen []int64
	// In microseconds. Ended is missing if the outcome is unknown.
	Began int64
	Ended *int64
}

// An operation with an unknown outcome ends last, so the checker may also place it after all others.
func step(state, input, _ any) (bool, any) {
	old, one := state.(registers), input.(transaction)
	for index, seen := range one.Seen {
		if old[one.Keys[index]] != seen {
			return false, old
		}
	}
	next, first, second := old, one.Keys[0], one.Keys[1]
	switch one.Kind {
	case "audit":
	case "swap":
		next[first], next[second] = old[second], old[first]
	case "set":
		next[first], next[second] = one.Number, one.Number
	case "guarded":
		if old[first] != 0 && old[first] > one.Threshold {
			next[second], next[one.Keys[2]] = one.Number, one.Number
		}
	default:
		log.Fatalf("unknown kind %q", one.Kind)
	}
	return true, next
}

func main() {
	groups, count := map[int][]porcupine.Operation{}, 0
	for decoder := json.NewDecoder(os.Stdin); ; count++ {
		var one transaction
		if err := decoder.Decode(&one); err == io.EOF {
			break
		} else if err != nil {
			log.Fatal(err)
		}
		ended := int64(math.MaxInt64)
		if one.Ended != nil {
			ended = *one.Ended
		}
		groups[one.Group] = append(groups[one.Group], porcupine.Operation{Input: one, Call: one.Began, Return: ended})
	}
	model := porcupine.Model{Init: func() any { return registers{} }, Step: step}
	for group, history := range groups {
		if result := porcupine.CheckOperationsTimeout(model, history, 10*time.Minute); result != porcupine.Ok {
			log.Fatalf("the history of group %d is %s", group, result)
		}
	}
	fmt.Printf("Porcupine accepts %d transactions in %d groups\n", count, len(groups))
}
