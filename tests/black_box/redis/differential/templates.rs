//! The forms of the commands, separated by `;` or a line break.
//!
//! `A|B` is a choice, and `$NAME` a drawn argument. `$s`, `$h`, `$m` and `$z` are keys that mostly
//! hold strings, hashes, sets and sorted sets. `$l` is a sorted set with equal scores, because Redis
//! defines ranges of names only for those.

pub(super) const FOR_KEYS: &str = "\
GET $s; GET $s; MGET $s $key $s; STRLEN $s; GETEX $s; GETEX $s PERSIST; GETEX $s EX $seconds
GETEX $s PXAT $atms; GETEX $s PX $ms PERSIST; GETDEL $s; GETSET $s $value; SETNX $s $value
SET $s $value; set $s $value ex $seconds; SET $s $value PX $ms; SET $s $value EXAT $at
SET $s $value PXAT $atms NX|XX|GET|KEEPTTL; SET $s $value NX|XX|GET|KEEPTTL nx|xx|get|keepttl
SET $s $value KEEPTTL; SET $s $number NX EX $seconds; SET $s $value EX $seconds EX|PX $seconds
SETEX $s $seconds $value; PSETEX $s $ms $value; MSET $s $value $s $value $s $number
INCR|DECR $s; INCR $s; INCRBY|DECRBY $s $number; SET $s $number
DEL|UNLINK $key; DEL|UNLINK $key $key $key; EXISTS|TOUCH $key; EXISTS|TOUCH $key $key $key; TYPE $key
RENAME $s $s; RENAME $h $h; RENAME $m $m; PERSIST $key; TTL $key; PTTL $key; TTL|PTTL $key
EXPIRE $key $seconds; PEXPIRE $key $ms; EXPIREAT $key $at; PEXPIREAT $key $atms NX|XX|GT|LT
EXPIRE $key $seconds NX|xx|GT|lt; PEXPIRE $key $ms NX|XX|GT|LT XX|GT|LT|what
KEYS $pattern; DBSIZE; RENAME $key $key; EXPIRETIME|PEXPIRETIME $key; MEMORY USAGE $key
MEMORY usage $key SAMPLES|samples|what 0|5|-1|x; GETRANGE|SUBSTR $s $rank $rank; GETRANGE $s $rank $rank";

pub(super) const FOR_HASHES_AND_SETS: &str = "\
HSTRLEN $h $name; SRANDMEMBER $m; SRANDMEMBER $m 0|1|3|-1|-9|x|1.0|100000|-9223372036854775808
SUNION|SINTER|SDIFF $m; SUNION|SINTER|SDIFF $m $m; SUNION|SINTER|SDIFF $m $m $m
HSET $h $name $value; HSET $h $name $value $name $value; HMSET $h $name $value $name $value
HGET $h $name; HMGET $h $name $name $name; HGETALL $h; HKEYS|HVALS $h; HLEN $h; HEXISTS $h $name
HDEL $h $name; HDEL $h $name $name $name $name $name; HSCAN $h 0 COUNT 1000|1000|0|x MATCH $pattern
SADD $m $name; SADD $m $name $name $name; SREM $m $name; SREM $m $name $name $name $name $name
SMEMBERS $m; SCARD $m; SISMEMBER $m $name; SMISMEMBER $m $name $name; SSCAN $m 0|0|x COUNT 1000 MATCH $pattern";

pub(super) const FOR_SORTED_SETS: &str = "\
ZADD $z $score $name; ZADD $z $score $name $score $name $score $name; ZADD $z NX|XX|GT|LT|CH $score $name
ZADD $z nx|xx|gt|lt CH $score $name $score $name $score $name; RENAME $z $z
ZADD $z NX|XX|GT|LT NX|XX|GT|LT|ch $score $name $score $name; ZREM $z $name; ZREM $z $name $name $name
ZSCORE $z $name; ZMSCORE $z $name $name $name; ZCARD $z; ZCOUNT $z $min $max; ZRANK $z $name; ZREVRANK $z $name
ZRANGE $z 0 -1 WITHSCORES; ZRANGE|ZREVRANGE $z $rank $rank; ZRANGE $z $rank $rank REV withscores
ZRANGE|ZREVRANGE $z $rank $rank WITHSCORES|REV|BYSCORE; ZRANGE|ZREVRANGE $z $rank $rank LIMIT $limit $limit
ZRANGE $z $min $max BYSCORE; ZRANGE $z $min $max byscore WITHSCORES|WITHSCORES|BYLEX LIMIT $limit $limit
ZRANGE $z $max $min LIMIT $limit $limit REV BYSCORE; ZRANGEBYSCORE $z $min $max; ZREVRANGEBYSCORE $z $max $min
ZRANGEBYSCORE $z $min $max LIMIT $limit $limit WITHSCORES|WITHSCORES|REV
ZREVRANGEBYSCORE $z $max $min WITHSCORES LIMIT $limit $limit
ZREMRANGEBYSCORE $z $min $min; ZREMRANGEBYRANK $z $rank $rank; ZSCAN $z 0|0|x COUNT 1000|1000|0 MATCH $pattern
ZADD $l 0 $name 0 $name 0 $name 0 $name; ZLEXCOUNT|ZRANGEBYLEX|ZREVRANGEBYLEX $l $lex $lex
ZRANGEBYLEX|ZREVRANGEBYLEX $l $lex $lex LIMIT $limit $limit; ZRANGE $l $lex $lex BYLEX
ZRANGE $l $lex $lex BYLEX REV|REV|WITHSCORES LIMIT $limit $limit; ZREMRANGEBYLEX $l $lex $lex
ZLEXCOUNT|ZLEXCOUNT|ZREMRANGEBYLEX $z - +; ZRANGEBYLEX $z - +; ZREVRANGEBYLEX $z + -";

pub(super) const OTHERS: &str = "\
PING; PING $value; PING a b; ECHO $value; TIME; INFO; COMMAND COUNT; CONFIG GET databases|data*|nothing
SELECT 0|0|1|16|-1|x; UNWATCH; CLIENT ID|GETNAME; CLIENT SETNAME $name; AUTH default any; AUTH a b c
HELLO; HELLO 4|x; FLUSHDB now; SCAN x; SCAN 0 COUNT 0|x; SCAN 0 MATCH
CLUSTER INFO|NODES; READONLY; READWRITE; ASKING; WAIT x 0; WAIT 1 x|-1";

/// A pipeline of these can share one read.
pub(super) const READS: &str = "\
GET $s; HGET $h $name; HMGET $h $name $name; HEXISTS $h $name; HLEN $h; SISMEMBER $m $name; SCARD $m
ZSCORE|ZRANK $z $name; ZCARD $z; ZRANGE $z $rank $rank; TTL|EXISTS|TYPE $key";

/// A pipeline of these can pass the layers as one run.
pub(super) const WRITES: &str = "\
SET $s $value; SETEX $s $seconds $value; HSET|HMSET $h $name $value; SADD $m $name $name
ZADD $z $score $name; EXPIRE $key $seconds; DEL $key; INCR|DECR $s; HINCRBY $h n $number";

/// A pipeline of these on one key can share one read and one write of the string.
pub(super) const ONE_STRING: &str = "\
APPEND $s $value; SETRANGE $s 0|1|7|3000|-1 $value; SETBIT $s $offset 0|1|1|2; SETBIT $s $offset 0|1
GETBIT $s $offset; GETRANGE $s $rank $rank; BITCOUNT $s; BITPOS $s 0|1 $rank";

/// The first of these need a site.
pub(super) const FOR_SITES: &str = "\
ROLE; HSETNX $h $name $value; HSETNX|HSET $h $name $number; HGETALL|TTL $h; ZRANGE $z 0 9 WITHSCORES
EVAL|EVAL_RO return{redis.call('GETSET',KEYS[1],ARGV[1])} 1 $s $value; PUBLISH $s $value
EVAL_RO return(redis.call('MGET',unpack(KEYS))) 2 $s $key
SUNIONSTORE|SINTERSTORE|SDIFFSTORE $m $m $m; SUNIONSTORE $key $m; SMEMBERS|TTL $m
HINCRBY $h $name $number; HINCRBY $h n $number; ZINCRBY $r $float $name; ZINCRBY $z inf|-inf a";

/// The first values of the key `w`, which a transaction then watches.
pub(super) const BEFORE_WATCH: &str = "\
DEL w; SET w old|1; SETEX w $seconds old; INCR w; HSET w f old; SADD w old; ZADD w 1 old";

/// The commands between WATCH and MULTI. None writes what `w` already has.
pub(super) const AFTER_WATCH: &str = "\
GET|TTL|DEL|INCR|PERSIST|GETDEL|WATCH w; SET|SETNX w new; SETEX w $seconds new; EXPIRE w $seconds
HSET|HSETNX w f|g new; HDEL w f|g; SADD w new; SREM|ZREM w old|new; ZADD w 2 old|new; SET $s $value
UNWATCH; SELECT 0|1";

/// Commands that edit strings and move keys. `$f` is a key that only gets numbers, whose
/// fractions are binary, so that the sums of both servers are exact.
pub(super) const STRING_EDITS: &str = "\
APPEND $s $value; SETRANGE $s 0|1|7|3000|-1|x|536870912 $value; MSETNX $s $value; MSETNX $s $value $s $value
GET|GET|DEL|TTL $s; SETEX $s $seconds $value; RANDOMKEY; RENAMENX|COPY $key $key; COPY $key $key REPLACE|replace|DB
COPY $key $key DB 0|1|16|x|3000000000 REPLACE; MOVE $key 0|1|1|-1|x|3000000000
INCRBYFLOAT $f $float; INCRBYFLOAT $f $quarter; GET|INCR|TTL|STRLEN|DEL $f; SET $f $float; SETEX $f $seconds $quarter
EXPIRE $f $seconds; INCRBYFLOAT $key x
SETBIT $s $offset 0|1|1|2; GETBIT $s $offset; BITCOUNT $s; BITCOUNT $s $rank $rank; BITCOUNT $s $rank $rank BIT|byte|x
BITPOS $s 0|1|2; BITPOS $s 0|1 $rank; BITPOS $s 0|1 $rank $rank; BITPOS $s 0|1 $rank $rank BIT|BIT|BYTE|x
BITOP AND|or|XOR|NOT|x $key $s $s; BITOP NOT|AND $s $s; BITFIELD|BITFIELD_RO $s GET $width $offset GET u8 #1
BITFIELD|BITFIELD|BITFIELD_RO $s OVERFLOW WRAP|sat|FAIL|x SET|INCRBY $width $offset $step INCRBY $width #0|#3 $step";

/// The same for collections. `$c` is a hash and `$r` a sorted set with such numbers. Each server
/// chooses its own members for SPOP, so that takes all or none.
pub(super) const COLLECTION_EDITS: &str = "\
HINCRBY $h $name $number; HINCRBYFLOAT|HINCRBYFLOAT|HSET $c a|b $float; HINCRBY $c a|b $step; HDEL|HGET $c a|b
HGETALL|HLEN|DEL $c; RENAME $c $c; HINCRBYFLOAT $key a x; HGETALL|HLEN $h
ZINCRBY $r $float $name; ZINCRBY|ZADD $r $quarter $name; ZADD $r NX|XX|GT|LT|CH INCR $float $name; RENAME $r $r
ZRANGE $r 0 -1 WITHSCORES; ZREM|ZRANK|ZSCORE $r $name; ZPOPMIN|ZCARD $r; ZINCRBY $z inf|-inf|x a
HRANDFIELD $h; HRANDFIELD $h $count; HRANDFIELD $h $count WITHVALUES; ZRANDMEMBER $z; ZRANDMEMBER $z $count withscores
SADD $m $name $name; ZADD $z $score $name $score $name; SMOVE $m $m $name; SPOP $m 0|0|-1|x|100000; SPOP absent
SINTERCARD 2|2|2|0|3|1 $m $m; SINTERCARD 2 $m $m LIMIT $limit; ZINTERCARD 2|2|0|x $z $z LIMIT $limit
ZPOPMIN|ZPOPMAX $z; ZPOPMIN|ZPOPMAX $z $limit; ZMPOP 2|2|2|0|3 $z $z MIN|max; ZMPOP 1 $z MIN|MAX|x COUNT $limit
ZUNION|ZINTER|ZDIFF 2|2|2|0|9 $z $z; ZUNION|ZINTER|ZDIFF 2 $z $m WITHSCORES; ZUNION|ZINTER|ZDIFF 2 $z $r WITHSCORES
ZUNION|ZINTER 2 $z $z WEIGHTS 1|2|0.5|x 1|3|inf AGGREGATE SUM|min|MAX|x WITHSCORES
ZUNIONSTORE|ZINTERSTORE|ZDIFFSTORE $z 2 $z $z; ZUNIONSTORE|ZINTERSTORE $z 2 $z $m WEIGHTS 1|2 0|-2
ZRANGESTORE $z $z $rank $rank; ZRANGESTORE $z $z $min $max BYSCORE|BYSCORE|WITHSCORES LIMIT $limit $limit
ZRANGE $z 0 -1 WITHSCORES; SMEMBERS $m; PUBSUB NUMPAT|CHANNELS|NUMSUB";

/// `$q` is mostly a list. Its elements repeat, so that searches find several.
pub(super) const FOR_LISTS: &str = "\
LPUSH|RPUSH $q $element; LPUSH|RPUSH|LPUSHX|RPUSHX $q $element $element $element; LLEN|TYPE|TTL $q
LRANGE $q 0 -1; LRANGE $q $rank $rank; LINDEX $q $rank; LSET $q $rank $element; LTRIM $q $rank $rank
LINSERT $q BEFORE|after|BEFORE|after|x $element $element; LREM $q 0|1|2|-1|-2|x $element; LPOS $q $element
LPOS $q $element RANK 1|2|-1|-2|0|x COUNT 0|1|2|-1; LPOS $q $element MAXLEN|COUNT|x 0|1|3|-1
RENAME|COPY $q $q; EXPIRE $q $seconds; LTRIM $q 0|1 -1|-2";

/// A blocking command that finds nothing waits for 2 ms.
pub(super) const POPS: &str = "\
LPOP|RPOP $q; LPOP|RPOP $q $limit; LMPOP 2|2|2|0|3 $q $q LEFT|right; LMPOP 1 $q LEFT|RIGHT|x COUNT $limit
LMOVE $q $q LEFT|right LEFT|RIGHT|left|x; RPOPLPUSH $q $q; BLPOP|BRPOP $q $q $timeout
BLMPOP $timeout 2 $q $q LEFT|RIGHT COUNT 1|3; BLMOVE $q $q LEFT|RIGHT LEFT|RIGHT $timeout
BRPOPLPUSH $q $q $timeout; ZADD $z $score $name; BZPOPMIN|BZPOPMAX $z $z $timeout
BZMPOP $timeout 2 $z $z MIN|MAX COUNT 1|3";

/// `$x` is mostly a stream. Each server has its own clock, and Redis its own approximate trims, so
/// neither occurs here.
pub(super) const FOR_STREAMS: &str = "\
XADD $x $newid $name $value; XADD $x $newid $name $value $name $value; XADD $x $id $name $value
XADD $x NOMKSTREAM $newid f $value; XADD $x MAXLEN|maxlen|MINID = 0|3|9|9|-1|x $newid f v
XTRIM $x MAXLEN 0|2|5|9|-1; XTRIM $x MINID $id; XTRIM $x MAXLEN|x 5 LIMIT|MINID 1; XDEL $x $id; XDEL $x $id $id
XLEN|TYPE|TTL $x; XRANGE $x - +; XRANGE|XREVRANGE $x $bound $bound; XREVRANGE $x + $bound COUNT $limit
XREAD STREAMS $x $id; XREAD COUNT $limit STREAMS $x $x $id 0|$; XREAD BLOCK 2|2|-1|x STREAMS $x $id
XREAD BLOCK 2 STREAMS $x $|>; RENAME|COPY $x $x; EXPIRE $x $seconds";
