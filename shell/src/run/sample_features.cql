-- A table with transactions and a change stream, and a table with a text index and a view.
CREATE TABLE IF NOT EXISTS sample.accounts (name text PRIMARY KEY, balance int)
    WITH transactional_mode = 'full' AND cdc = {'enabled': true, 'shards': 1};
CREATE TABLE IF NOT EXISTS sample.missions (name text PRIMARY KEY, planet text, launched int, summary text);
CREATE INDEX IF NOT EXISTS missions_by_words ON sample.missions (summary) USING 'sai'
    WITH OPTIONS = {'index_analyzer': 'english', 'equals_behaviour_when_analyzed': 'match'};
CREATE MATERIALIZED VIEW IF NOT EXISTS sample.missions_by_planet AS
    SELECT * FROM sample.missions WHERE planet IS NOT NULL AND name IS NOT NULL PRIMARY KEY (planet, name);
INSERT INTO sample.accounts (name, balance) VALUES ('ada', 100);
INSERT INTO sample.accounts (name, balance) VALUES ('bob', 20);
BEGIN BATCH
    INSERT INTO sample.missions (name, planet, launched, summary) VALUES ('Venera 7', 'Venus', 1970, 'Landed, and reported the heat of the surface');
    INSERT INTO sample.missions (name, planet, launched, summary) VALUES ('Viking 1', 'Mars', 1975, 'Landed, and tested the soil for life');
    INSERT INTO sample.missions (name, planet, launched, summary) VALUES ('Voyager 2', 'Neptune', 1977, 'Flew past all four giant planets');
    INSERT INTO sample.missions (name, planet, launched, summary) VALUES ('Galileo', 'Jupiter', 1989, 'Found signs of an ocean under the ice of Europa');
    INSERT INTO sample.missions (name, planet, launched, summary) VALUES ('Cassini', 'Saturn', 1997, 'Orbited the rings, and landed a probe on Titan');
    INSERT INTO sample.missions (name, planet, launched, summary) VALUES ('Messenger', 'Mercury', 2004, 'Found ice in the craters at the north pole');
    INSERT INTO sample.missions (name, planet, launched, summary) VALUES ('Curiosity', 'Mars', 2011, 'Drove through the bed of an ancient lake');
APPLY BATCH;
