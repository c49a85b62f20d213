"""Counts words on all cores, and prints the seconds that took after a start and a warm-up.

peer-pyspark rdd|dataframe INPUT OUTPUT
"""

import os
import sys
import tempfile
import time
from operator import add

from pyspark.sql import SparkSession
from pyspark.sql.functions import concat_ws, explode, split

# The default of 200 is meant for a cluster.
PARTITIONS = 4 * len(os.sched_getaffinity(0))


def rdd(spark: SparkSession, source: str, target: str) -> None:
    """The classic form, whose functions run in Python. Bytes save it the decoding."""
    words = spark.sparkContext.textFile(source, use_unicode=False).flatMap(bytes.split)
    counts = words.map(lambda word: (word, 1)).reduceByKey(add, PARTITIONS)
    counts.map(lambda pair: b"%s\t%d" % pair).saveAsTextFile(target)


def dataframe(spark: SparkSession, source: str, target: str) -> None:
    """The faster form, which runs in the JVM alone."""
    words = spark.read.text(source).select(explode(split("value", r"\s+")).alias("word"))
    counts = words.where("word != ''").groupBy("word").count()
    counts.select(concat_ws("\t", "word", "count")).write.text(target)


def main(api: str, source: str, target: str) -> None:
    os.environ.update(SPARK_LOCAL_IP="127.0.0.1", PYSPARK_PYTHON=sys.executable)
    settings = {
        "spark.driver.memory": "4g",
        "spark.python.worker.memory": "2g",
        "spark.sql.shuffle.partitions": PARTITIONS,
        "spark.ui.enabled": False,
    }
    count = {"rdd": rdd, "dataframe": dataframe}[api]
    with SparkSession.builder.master("local[*]").config(map=settings).getOrCreate() as spark:
        with tempfile.TemporaryDirectory() as folder:
            count(spark, __file__, f"{folder}/warm-up")
        start = time.monotonic()
        count(spark, source, target)
        print(time.monotonic() - start)


main(*sys.argv[1:])
