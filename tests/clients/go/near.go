package main

import (
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// A consumer reads from the follower in its rack (KIP-392). Of Go's clients, franz-go is tested.
var nearby = Promise{name: "read-from-follower", needs: "several nodes", check: readFromFollower}

// readFromFollower: the follower serves committed records. When it dies, the consumer continues at its position.
func readFromFollower(client Client) error {
	topic := unique("near")
	step := func(name string) { must(control("followers/"+name+"/"+topic), name) }
	step("create")
	producer := transactional(client, topic)
	defer producer.Close()
	must(producer.Begin(), "begin")
	sendIn(producer, topic, "aborted")
	must(producer.Abort(), "abort")
	must(producer.Begin(), "begin")
	sendIn(producer, topic, "committed")
	must(producer.Commit(), "commit")
	consumer, err := newKgo(
		kgo.SeedBrokers(client.(*franz).bootstrap),
		kgo.MetadataMinAge(100*time.Millisecond),
		kgo.Rack("rack-3"),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().At(0)}}),
	)
	must(err, "consumer")
	defer consumer.Close()
	got := []string{}
	readUpTo := func(count int) {
		for len(got) < count {
			fetches := consumer.PollFetches(soon())
			must(fetches.Err(), "poll")
			for record := range fetches.RecordsAll() {
				got = append(got, string(record.Value))
			}
		}
	}
	readUpTo(1)
	step("check")
	step("kill9")
	readUpTo(3)
	equal([]string{"committed", "0", "1"}, got, "values")
	step("end")
	return nil
}
