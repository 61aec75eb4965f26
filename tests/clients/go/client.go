package main

import (
	"errors"
	"time"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kerr"
)

// Kafka's special timestamps for ListOffsets. Readers also accept them as start offsets.
const (
	latest       = -1
	earliest     = -2
	maxTimestamp = -3
)

// Header is a record header. A nil value is null.
type Header struct {
	Key   string
	Value []byte
}

// Record is a record to send, or one that was read or acknowledged.
type Record struct {
	Topic     string
	Partition int32
	Offset    int64
	Time      time.Time
	Appended  bool // the broker's clock, not the producer's
	Key       []byte
	Value     []byte
	Headers   []Header
}

// ProducerOptions configure a producer. acks is "0", "1" or "all" (the default). codec is Kafka's name of a codec; the
// default is none.
type ProducerOptions struct {
	acks          string
	codec         string
	idempotent    bool
	transactional string
	linger        time.Duration
}

// MemberOptions say how to join a group.
type MemberOptions struct {
	group, topic, instance, clientID, balancer string
	// The coordinator may be killed in a rebalance, so an error that only makes the member join again is no failure.
	mayRejoin bool
	// Called in the leader of a cooperative group, between JoinGroup and SyncGroup.
	beforeSync func(members int)
}

// Client is the common interface to franz-go and sarama, so that each test is written once.
type Client interface {
	Name() string
	Lacks(promise string) string // why the client cannot run this test, or ""
	Close()

	CreateTopic(name string, partitions int32, replicas int16, configs map[string]string) error
	DeleteTopic(name string) error
	CreatePartitions(name string, total int32) error
	Topics() (map[string]int, error) // partitions by name
	Configs(topic string) (map[string]string, error)
	AlterConfig(topic, op, key, value string) error
	DeleteRecords(topic string, partition int32, before int64) error
	ListOffset(topic string, partition int32, at int64) (int64, error)
	Groups() (map[string]bool, error)
	DescribeGroup(group string) (state string, clients []string, err error)
	DeleteGroup(group string) error
	GroupOffsets(group, topic string) (map[int32]int64, error)
	AlterGroupOffsets(group, topic string, offsets map[int32]int64) error
	Cluster() (controller int32, addresses map[int32]string, err error)
	ElectLeaders(topic string) error
	LogDirSize(topic string) (int64, error)
	Reassignments(topic string) (int, error)
	ActiveProducers(topic string) ([]ActiveProducer, error)

	Echo(login Login, topic, value string) (string, error) // writes a record after a login, and reads it
	Producer(ProducerOptions) (Producer, error)
	Reader(topic string, from map[int32]int64, committed bool) (Reader, error)
	Member(MemberOptions, func([]Record)) (Member, error)
}

// ActiveProducer is a producer's state in a partition.
type ActiveProducer struct {
	Epoch        int16
	LastSequence int32
}

// Producer sends records. `done` is called once for each record, from any goroutine.
type Producer interface {
	Send(record Record, done func(Record, error))
	Flush() error
	Begin() error
	Commit() error
	Abort() error
	Close()
}

// Reader reads manually assigned partitions, without a group.
type Reader interface {
	Poll(wait time.Duration) ([]Record, error)
	Close()
}

// Member is a group member that passes its records to a callback and then commits them.
type Member interface {
	Owned() map[int32]bool
	Changes() int // counts changes of its assignment
	Err() error
	Close() error
}

// code returns the Kafka error code in an error of either client, or -1.
func code(err error) int16 {
	var franz *kerr.Error
	if errors.As(err, &franz) {
		return franz.Code
	}
	var plain sarama.KError
	if errors.As(err, &plain) {
		return int16(plain)
	}
	return -1
}

// made creates a topic and waits until it is listed.
func made(client Client, stem string, partitions int32, configs ...string) string {
	topic := unique(stem)
	given := map[string]string{}
	for i := 0; i < len(configs); i += 2 {
		given[configs[i]] = configs[i+1]
	}
	// If a node is killed before it answers, the retry may find the topic.
	err := client.CreateTopic(topic, partitions, nodes, given)
	if code(err) != kerr.TopicAlreadyExists.Code {
		must(err, "create topic "+topic)
	}
	settle()
	eventually("the topic is listed", func() bool {
		topics, err := client.Topics()
		return err == nil && topics[topic] == int(partitions)
	})
	return topic
}

// send sends one record and waits for its ack.
func send(producer Producer, record Record) (Record, error) {
	type answer struct {
		record Record
		err    error
	}
	answers := make(chan answer, 1)
	producer.Send(record, func(record Record, err error) { answers <- answer{record, err} })
	select {
	case got := <-answers:
		return got.record, got.err
	case <-time.After(patience):
		return record, errors.New("timed out waiting for the ack")
	}
}
