package main

import (
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// shareGroup: released records come again with a higher delivery count, and accepted ones do not.
func shareGroup(client Client) error {
	topic, group := made(client, "shared", 2), unique("shared")
	sendNumbers(client, topic, 0, 0, 50)
	sendNumbers(client, topic, 1, 50, 100)
	seed := kgo.SeedBrokers(client.(*franz).bootstrap)
	startAtEarliest(seed, group)
	consumer, err := kgo.NewClient(seed, kgo.ShareGroup(group), kgo.ConsumeTopics(topic))
	must(err, "consumer")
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
			isTrue(counts[value] == 0, "record %s comes again after it was accepted", value)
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

func startAtEarliest(seed kgo.Opt, group string) {
	admin, err := kgo.NewClient(seed)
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
