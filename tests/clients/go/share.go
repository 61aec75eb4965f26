package main

import (
	"strconv"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// shareGroup: released records are redelivered with a higher delivery count. Accepted ones are not.
func shareGroup(client Client) error {
	topic := made(client, "shared", 2)
	sendNumbers(client, topic, 0, 0, 50)
	sendNumbers(client, topic, 1, 50, 100)
	consumer := worker(client, topic)
	defer consumer.Close()
	counts, expected := map[string]int32{}, map[string]int32{}
	for number := range 100 {
		expected[strconv.Itoa(number)] = int32(1 + number%2)
	}
	for len(counts) < len(expected) {
		fetches := consumer.PollFetches(soon())
		must(fetches.Err(), "poll")
		for record := range fetches.RecordsAll() {
			value := string(record.Value)
			isTrue(counts[value] == 0, "record %s was redelivered after it was accepted", value)
			if record.DeliveryCount() < expected[value] {
				record.Ack(kgo.AckRelease)
			} else {
				record.Ack(kgo.AckAccept)
				counts[value] = record.DeliveryCount()
			}
		}
		must(consumer.FlushAcks(soon()), "acknowledgements")
	}
	equal(expected, counts, "delivery counts")
	return nil
}

// shareGroupKilled: a member gets all records. None is redelivered after its acknowledgement was confirmed.
func shareGroupKilled(client Client) error {
	topic := made(client, "shared", 2)
	var failures atomic.Int64
	consumer := worker(client, topic, kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
		if results.Error() != nil {
			failures.Add(1)
		}
	}))
	defer consumer.Close()
	received, confirmed := map[string]bool{}, map[string]bool{}
	betweenKills(client, topic, func(total int) {
		for deadline := time.Now().Add(patience); len(received) < total; {
			isTrue(time.Now().Before(deadline), "only %d of %d records arrived", len(received), total)
			records, before := consumer.PollFetches(soon()).Records(), failures.Load()
			for _, record := range records {
				isTrue(!confirmed[string(record.Value)], "record %s was redelivered", record.Value)
				record.Ack(kgo.AckAccept)
			}
			must(consumer.FlushAcks(soon()), "acknowledgements")
			for _, record := range records {
				received[string(record.Value)], confirmed[string(record.Value)] = true, failures.Load() == before
			}
		}
	})
	return nil
}

// worker is the only member of a new share group, which begins at the first record.
func worker(client Client, topic string, options ...kgo.Opt) *kgo.Client {
	seed, group := kgo.SeedBrokers(client.(*franz).bootstrap), unique("shared")
	startAtEarliest(seed, group)
	consumer, err := newKgo(append(options, seed, kgo.ShareGroup(group), kgo.ConsumeTopics(topic))...)
	must(err, "consumer")
	return consumer
}

func startAtEarliest(seed kgo.Opt, group string) {
	admin, err := newKgo(seed)
	must(err, "admin")
	defer admin.Close()
	request := kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig,
		ResourceName: group,
		Configs:      []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "share.auto.offset.reset", Value: kmsg.StringPtr("earliest")}},
	}}}
	response, err := request.RequestWith(soon(), admin)
	must(err, "configure the group")
	must(kerr.ErrorForCode(response.Resources[0].ErrorCode), "configure the group")
}
