package main

import (
	"maps"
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
	consumer := worker(client, topic, nil)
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
	consumer := worker(client, topic, nil, kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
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

// jobsKilled: every fifth number is scheduled. The others have their remainder as key.
func jobsKilled(client Client) error {
	topic := made(client, "jobs", 1, "delivery.delay.max.ms", "60000")
	consumer := worker(client, topic, map[string]string{"share.delivery.order": "key"}, kgo.DefaultProduceTopic(topic))
	defer consumer.Close()
	start := int(time.Now().UnixMilli())
	var jobs []*kgo.Record
	for number := range 100 * (int(nodes) + 1) {
		job := kgo.KeyStringRecord(strconv.Itoa(number%5), strconv.Itoa(number))
		if number%5 == 0 {
			job.Headers = []kgo.RecordHeader{{Key: "klamm.deliver.at", Value: []byte(strconv.Itoa(start + 30*number))}}
		}
		jobs = append(jobs, job)
	}
	must(consumer.ProduceSync(soon(), jobs...).FirstErr(), "produce")
	received, accepted := map[int]bool{}, map[int]bool{}
	for kills := range int(nodes) + 1 {
		if kills > 0 {
			must(control("kill9"), "kill")
			must(control("start"), "start")
		}
		for deadline := time.Now().Add(patience); len(accepted) < 100*(kills+1); {
			isTrue(time.Now().Before(deadline), "only %d jobs arrived", len(accepted))
			before := maps.Clone(accepted)
			for record := range consumer.PollFetches(soon()).RecordsAll() {
				number, err := strconv.Atoi(string(record.Value))
				must(err, "value")
				if number%5 == 0 {
					isTrue(int(time.Now().UnixMilli()) >= start+30*number, "%d is early", number)
				} else {
					isTrue((number < 5 || before[number-5]) && !received[number+5], "%d is out of order", number)
				}
				if number%7 == 0 && !received[number] {
					record.Ack(kgo.AckRelease)
				} else {
					record.Ack(kgo.AckAccept)
					accepted[number] = true
				}
				received[number] = true
			}
			must(consumer.FlushAcks(soon()), "acknowledgements")
		}
	}
	return nil
}

// worker is the only member of a new share group, which begins at the first record.
func worker(client Client, topic string, configs map[string]string, options ...kgo.Opt) *kgo.Client {
	seed, group := kgo.SeedBrokers(client.(*franz).bootstrap), unique("shared")
	configureGroup(seed, group, "share.auto.offset.reset", "earliest")
	for name, value := range configs {
		configureGroup(seed, group, name, value)
	}
	consumer, err := newKgo(append(options, seed, kgo.ShareGroup(group), kgo.ConsumeTopics(topic))...)
	must(err, "consumer")
	return consumer
}

func configureGroup(seed kgo.Opt, group, name, value string) {
	admin, err := newKgo(seed)
	must(err, "admin")
	defer admin.Close()
	request := kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig,
		ResourceName: group,
		Configs:      []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: name, Value: &value}},
	}}}
	response, err := request.RequestWith(soon(), admin)
	must(err, "configure the group")
	must(kerr.ErrorForCode(response.Resources[0].ErrorCode), "configure the group")
	settle()
}
