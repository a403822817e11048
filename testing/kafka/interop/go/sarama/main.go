// Sarama as a client of ../../clients.py, which describes the arguments and the lines.
package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"log"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/IBM/sarama"
	"github.com/xdg-go/scram"
)

const null = "NULL"

var codecs = map[string]sarama.CompressionCodec{
	"none":   sarama.CompressionNone,
	"gzip":   sarama.CompressionGZIP,
	"snappy": sarama.CompressionSnappy,
	"lz4":    sarama.CompressionLZ4,
	"zstd":   sarama.CompressionZSTD,
}

func main() {
	// The error of a failed login is only "client has run out of available brokers" in old versions; the log has the reason.
	sarama.Logger = log.Default()
	servers := strings.Split(os.Getenv("KAFKA_SERVERS"), ",")
	switch os.Args[1] {
	case "produce":
		produce(servers, os.Args[2], os.Args[3])
	case "session":
		session(servers, os.Args[2], os.Args[3])
	default:
		consume(servers, os.Args[2], os.Args[3])
	}
}

func configure() *sarama.Config {
	config := sarama.NewConfig()
	config.Version = sarama.MaxVersion
	if os.Getenv("KAFKA_CA") == "" {
		return config
	}

	authority, err := os.ReadFile(os.Getenv("KAFKA_CA"))
	check(err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(authority)
	config.Net.TLS.Enable = true
	config.Net.TLS.Config = &tls.Config{RootCAs: roots}
	config.Net.SASL.Enable = true
	config.Net.SASL.Mechanism = sarama.SASLMechanism(os.Getenv("KAFKA_MECHANISM"))
	config.Net.SASL.User = os.Getenv("KAFKA_USER")
	config.Net.SASL.Password = os.Getenv("KAFKA_PASSWORD")
	config.Net.SASL.SCRAMClientGeneratorFunc = func() sarama.SCRAMClient {
		if config.Net.SASL.Mechanism == sarama.SASLTypeSCRAMSHA256 {
			return &scramClient{hash: scram.SHA256}
		}
		return &scramClient{hash: scram.SHA512}
	}
	return config
}

func produce(servers []string, topic, codec string) {
	config := configure()
	config.Producer.Compression = codecs[codec]
	config.Producer.Return.Successes = true
	// Otherwise Sarama does not keep the order of its requests.
	config.Net.MaxOpenRequests = 1
	producer, err := sarama.NewSyncProducer(servers, config)
	check(err)
	var messages []*sarama.ProducerMessage
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		fields := strings.Split(lines.Text(), "\t")
		timestamp, err := strconv.ParseInt(fields[0], 10, 64)
		check(err)
		message := &sarama.ProducerMessage{
			Topic:     topic,
			Timestamp: time.UnixMilli(timestamp),
			Key:       sarama.StringEncoder(fields[1]),
			Headers:   []sarama.RecordHeader{{Key: []byte("source"), Value: []byte("test")}, {Key: []byte("source"), Value: []byte{}}},
		}
		if fields[2] != null {
			message.Value = sarama.StringEncoder(fields[2])
		}
		messages = append(messages, message)
	}
	check(producer.SendMessages(messages))
	check(producer.Close())
}

func consume(servers []string, topic, name string) {
	config := configure()
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	config.Consumer.Return.Errors = true
	// As the manual recommends. At the start, a heartbeat waits behind a ListOffsets for each partition, over 10 s on a busy machine.
	config.Consumer.Group.Session.Timeout = 45 * time.Second
	group, err := sarama.NewConsumerGroup(servers, name, config)
	check(err)
	running, stop := context.WithCancel(context.Background())
	go func() {
		defer stop()
		_, err := io.Copy(io.Discard, os.Stdin)
		check(err)
	}()
	report := check
	if os.Getenv("KAFKA_CONTINUE") != "" {
		report = logAndPause
	}
	go func() {
		for err := range group.Errors() {
			report(err)
		}
	}()
	for running.Err() == nil {
		report(group.Consume(running, []string{topic}, printer{}))
	}
	check(group.Close())
}

// printer prints the records of a member, and marks them for the next offset commit.
type printer struct{}

func (printer) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (printer) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (printer) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for message := range claim.Messages() {
		value := null
		if message.Value != nil {
			value = string(message.Value)
		}
		var headers []string
		for _, header := range message.Headers {
			headers = append(headers, fmt.Sprintf("%s=%s", header.Key, header.Value))
		}
		session.MarkMessage(message, "")
		fmt.Printf("record\t%d\t%d\t%d\t%s\t%s\t%s\n",
			message.Partition, message.Offset, message.Timestamp.UnixMilli(), message.Key, value, strings.Join(headers, ","))
	}
	return nil
}

// scramClient implements sarama.SCRAMClient; the conversation has Step and Done.
type scramClient struct {
	*scram.ClientConversation
	hash scram.HashGeneratorFcn
}

func (c *scramClient) Begin(user, password, authorizationID string) error {
	client, err := c.hash.NewClient(user, password, authorizationID)
	if err == nil {
		c.ClientConversation = client.NewConversation()
	}
	return err
}

func logAndPause(err error) {
	if err != nil {
		log.Print(err)
		time.Sleep(100 * time.Millisecond)
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
