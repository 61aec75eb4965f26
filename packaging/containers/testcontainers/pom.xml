<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>klamm.packaging</groupId>
  <artifactId>testcontainers</artifactId>
  <version>1</version>
  <name>Testcontainers' module for Kafka</name>
  <dependencies>
    <dependency>
      <groupId>org.testcontainers</groupId>
      <artifactId>testcontainers-kafka</artifactId>
      <version>2.0.5</version>
    </dependency>
  </dependencies>
</project>
