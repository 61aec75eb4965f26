package main

import (
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// Between two operations, so that each finds an idle cluster.
const pause = 70 * time.Millisecond

// relay forwards loopback ports, given as FROM:TO, and holds all bytes for the delay in each direction.
func relay(delay time.Duration, pairs []string) {
	for _, pair := range pairs {
		from, to, _ := strings.Cut(pair, ":")
		listener := get(net.Listen("tcp", "127.0.0.1:"+from))
		go func() {
			for {
				near := get(listener.Accept())
				far, err := net.Dial("tcp", "127.0.0.1:"+to)
				if err != nil {
					near.Close()
					continue
				}
				go pass(near, far, delay)
				go pass(far, near, delay)
			}
		}()
	}
	select {}
}

func pass(from, to net.Conn, delay time.Duration) {
	type piece struct {
		due   time.Time
		bytes []byte
	}
	onTheWay := make(chan piece, 4096)
	defer close(onTheWay)
	go func() {
		defer to.Close()
		for next := range onTheWay {
			time.Sleep(time.Until(next.due))
			// The other direction notices a broken connection.
			_, _ = to.Write(next.bytes)
		}
	}()
	buffer := make([]byte, 1<<20)
	for {
		n, err := from.Read(buffer)
		if err != nil {
			return
		}
		onTheWay <- piece{time.Now().Add(delay), append([]byte(nil), buffer[:n]...)}
	}
}

// oneByOne measures an operation of one client, after some runs that create connections and internal topics.
func (l load) oneByOne(operation func()) figures {
	for range 10 {
		operation()
	}
	var times []time.Duration
	for begin := beginMeasuring(); time.Since(begin) < l.duration; {
		time.Sleep(pause)
		sent := time.Now()
		operation()
		times = append(times, time.Since(sent))
	}
	return l.latencies([][]time.Duration{times})
}

// distantID is a transactional id whose coordinator does not lead the partition, as in most transactions.
func (l load) distantID() string {
	client := l.kafka()
	check(client.ProduceSync(ctx, &kgo.Record{Value: value}).FirstErr())
	admin := kadm.NewClient(client)
	leader := get(admin.ListTopics(ctx, l.name))[l.name].Partitions[0].Leader
	for n := range 200 {
		id := l.name + "-" + strconv.Itoa(n)
		found := admin.FindTxnCoordinators(ctx, id)[id]
		if found.Err == nil && found.NodeID != leader {
			return id
		}
		time.Sleep(pause)
	}
	panic("no transactional id has another coordinator than the leader")
}

// transaction: one record, from the beginning to the commit.
func transaction(l load) figures {
	l.createTopic(1, 3, nil)
	client := l.kafka(kgo.TransactionalID(l.distantID()), kgo.ProducerLinger(0))
	return l.oneByOne(func() {
		check(client.BeginTransaction())
		check(client.ProduceSync(ctx, &kgo.Record{Value: value}).FirstErr())
		check(client.EndTransaction(ctx, kgo.TryCommit))
	})
}

func offsetCommit(l load) figures {
	l.createTopic(1, 3, nil)
	// All nodes know the topic when they have a record of it.
	check(l.kafka().ProduceSync(ctx, &kgo.Record{Value: value}).FirstErr())
	return l.oneByOne(l.committer(0))
}

// atFollower: from the send of a producer until a consumer has the record from a follower. The rack of a node is its id.
func atFollower(l load) figures {
	l.createTopic(1, 3, nil)
	producer := l.kafka(kgo.ProducerLinger(0))
	leader := get(kadm.NewClient(producer).ListTopics(ctx, l.name))[l.name].Partitions[0].Leader
	rack := map[int32]string{1: "2", 2: "3", 3: "1"}[leader]
	consumer := l.kafka(kgo.ConsumeTopics(l.name), kgo.Rack(rack))
	return l.oneByOne(func() {
		producer.Produce(ctx, &kgo.Record{Value: value}, func(_ *kgo.Record, err error) { check(err) })
		for received := 0; received == 0; {
			fetches := consumer.PollFetches(ctx)
			check(fetches.Err())
			received = fetches.NumRecords()
		}
	})
}
