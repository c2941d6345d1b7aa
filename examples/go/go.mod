module move-zookeeper

go 1.27

require github.com/pulumi/pulumi/sdk/v3 v3.283.0

replace example.com/pulumi-zookeeper/sdk/go => ./sdks/zookeeper
