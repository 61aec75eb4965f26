package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"os"
	"strings"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// Login is a line of LOGINS with one of its secrets; see harness/credentials.py.
type Login struct {
	address, protocol, mechanism, secret string
}

// logins checks that clients with the right password, token or certificate write and read, and others do not.
func logins() (promises []Promise) {
	for line := range strings.SplitSeq(os.Getenv("LOGINS"), "\n") {
		words := strings.Split(line, "\t")
		promises = append(promises, Promise{words[0], "sasl", func(client Client) error {
			topic := made(client, "login", 1)
			read, err := client.Echo(Login{words[1], words[2], words[3], words[4]}, topic, "hello")
			must(err, "log in")
			equal("hello", read, "record")
			_, err = client.Echo(Login{words[1], words[2], words[3], words[5]}, topic, "hello")
			isTrue(err != nil, "the broker accepted a wrong secret")
			return nil
		}})
	}
	return promises
}

// tls is nil for a listener without TLS.
func (l Login) tls() *tls.Config {
	if l.protocol == "SASL_PLAINTEXT" {
		return nil
	}
	authority, err := os.ReadFile(os.Getenv("AUTHORITY"))
	must(err, "read the authority")
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(authority)
	if l.mechanism == "" {
		own, err := tls.LoadX509KeyPair(l.secret, l.secret)
		must(err, "read the certificate")
		config.Certificates = []tls.Certificate{own}
	}
	return config
}

func (l Login) sasl() sasl.Mechanism {
	return map[string]sasl.Mechanism{
		"PLAIN":         plain.Auth{User: "alice", Pass: l.secret}.AsMechanism(),
		"SCRAM-SHA-256": scram.Auth{User: "alice", Pass: l.secret}.AsSha256Mechanism(),
		"SCRAM-SHA-512": scram.Auth{User: "alice", Pass: l.secret}.AsSha512Mechanism(),
		"OAUTHBEARER":   oauth.Auth{Token: l.secret}.AsMechanism(),
	}[l.mechanism]
}

// Token implements sarama's AccessTokenProvider.
func (l Login) Token() (*sarama.AccessToken, error) { return &sarama.AccessToken{Token: l.secret}, nil }

func (f *franz) Echo(login Login, topic, value string) (string, error) {
	options := []kgo.Opt{kgo.SeedBrokers(login.address), kgo.DialTLSConfig(login.tls())}
	if login.mechanism != "" {
		options = append(options, kgo.SASL(login.sasl()))
	}
	client, err := kgo.NewClient(options...)
	must(err, "client")
	defer client.Close()
	if err := client.Ping(soon()); err != nil {
		return "", err
	}
	must(client.ProduceSync(soon(), &kgo.Record{Topic: topic, Value: []byte(value)}).FirstErr(), "produce")
	reader, err := kgo.NewClient(append(options, kgo.ConsumeTopics(topic))...)
	must(err, "client")
	defer reader.Close()
	fetched := reader.PollRecords(soon(), 1)
	must(fetched.Err(), "fetch")
	return string(fetched.Records()[0].Value), nil
}

func (s *shopify) Echo(login Login, topic, value string) (string, error) {
	config := s.config()
	config.Metadata.Retry.Max = 0
	config.Net.TLS.Config = login.tls()
	config.Net.TLS.Enable = config.Net.TLS.Config != nil
	config.Net.SASL.Enable = login.mechanism != ""
	config.Net.SASL.Mechanism = sarama.SASLMechanism(login.mechanism)
	config.Net.SASL.User, config.Net.SASL.Password = "alice", login.secret
	config.Net.SASL.TokenProvider = login
	config.Net.SASL.SCRAMClientGeneratorFunc = func() sarama.SCRAMClient { return &scramSteps{mechanism: login.sasl()} }
	client, err := sarama.NewClient([]string{login.address}, config)
	if err != nil {
		return "", err
	}
	defer client.Close()
	producer, err := sarama.NewSyncProducerFromClient(client)
	must(err, "producer")
	defer producer.Close()
	_, _, err = producer.SendMessage(&sarama.ProducerMessage{Topic: topic, Value: sarama.StringEncoder(value)})
	must(err, "produce")
	consumer, err := sarama.NewConsumerFromClient(client)
	must(err, "consumer")
	partition, err := consumer.ConsumePartition(topic, 0, sarama.OffsetOldest)
	must(err, "fetch")
	defer partition.Close()
	return string((<-partition.Messages()).Value), nil
}

// scramSteps computes the messages of SCRAM, which sarama leaves to its users.
type scramSteps struct {
	mechanism sasl.Mechanism
	session   sasl.Session
	done      bool
}

func (s *scramSteps) Begin(_, _, _ string) error { return nil }
func (s *scramSteps) Done() bool                 { return s.done }

func (s *scramSteps) Step(challenge string) (_ string, err error) {
	var response []byte
	if s.session == nil {
		s.session, response, err = s.mechanism.Authenticate(context.Background(), "")
	} else {
		s.done, response, err = s.session.Challenge([]byte(challenge))
	}
	return string(response), err
}
