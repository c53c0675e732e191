#!/usr/bin/perl
# find_data.pl list|flip SOURCE OFFSET FILE...: prints the FILEs that hold the 16 bytes at OFFSET of SOURCE.
# `flip` also inverts each copy of these bytes. Fails if there is none.
use strict;
use warnings;

my ($action, $source, $offset, @files) = @ARGV;
my ($wanted, $found);

open(my $in, '<:raw', $source) or die "$source: $!\n";
seek($in, $offset, 0) && read($in, $wanted, 16) == 16 or die "$source is too short\n";
for my $name (@files) {
	open(my $file, '+<:raw', $name) or next; # its node may have deleted it
	my $bytes = do { local $/; <$file> };
	for (my $at = 0; ($at = index($bytes, $wanted, $at)) >= 0; $at++) {
		print "$name\n";
		$found = 1;
		next if $action ne 'flip';
		sysseek($file, $at, 0) && syswrite($file, ~$wanted) or die "$name: $!\n";
	}
}
$found or die "no file holds the bytes at $offset of $source\n";
