// Runs the tests with the Go clients: franz-go and sarama.
//
// Each test is written once, against Client. An adapter lists what its client does not support.
package main

import "os"

// A Promise is one test. It passes if check returns nil. `needs` is the broker capability that it requires.
type Promise struct {
	name  string
	needs string
	check func(Client) error
}

func main() {
	if len(os.Args) > 1 && os.Args[1] == "copy" {
		runCopier()
	}
	promises := []Promise{}
	for _, group := range [][]Promise{records, durability, groups, offsets, admins, refusals, text, transactions, logins()} {
		promises = append(promises, group...)
	}
	bootstrap := os.Getenv("BOOTSTRAP")
	for _, client := range []Client{newFranz(bootstrap), newSarama(bootstrap)} {
		suite := newSuite(client.Name())
		for _, promise := range promises {
			suite.run(promise, client)
		}
		if client.Name() == "franz-go" {
			for _, promise := range append(schemas(), nearby) {
				suite.run(promise, client)
			}
		}
		client.Close()
	}
}
