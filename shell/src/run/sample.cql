-- The planets and their larger moons. The figures are rounded.
CREATE KEYSPACE IF NOT EXISTS sample WITH replication = {'class': 'NetworkTopologyStrategy', 'replication_factor': REPLICAS};
CREATE TABLE IF NOT EXISTS sample.planets (
    star text, position int, name text, diameter_km int, year_days double, has_rings boolean, PRIMARY KEY (star, position));
CREATE TABLE IF NOT EXISTS sample.moons (
    planet text, name text, diameter_km int, discovered int, PRIMARY KEY (planet, name));
BEGIN BATCH
    INSERT INTO sample.planets (star, position, name, diameter_km, year_days, has_rings) VALUES ('Sun', 1, 'Mercury', 4879, 88.0, false);
    INSERT INTO sample.planets (star, position, name, diameter_km, year_days, has_rings) VALUES ('Sun', 2, 'Venus', 12104, 224.7, false);
    INSERT INTO sample.planets (star, position, name, diameter_km, year_days, has_rings) VALUES ('Sun', 3, 'Earth', 12756, 365.2, false);
    INSERT INTO sample.planets (star, position, name, diameter_km, year_days, has_rings) VALUES ('Sun', 4, 'Mars', 6792, 687.0, false);
    INSERT INTO sample.planets (star, position, name, diameter_km, year_days, has_rings) VALUES ('Sun', 5, 'Jupiter', 142984, 4331, true);
    INSERT INTO sample.planets (star, position, name, diameter_km, year_days, has_rings) VALUES ('Sun', 6, 'Saturn', 120536, 10747, true);
    INSERT INTO sample.planets (star, position, name, diameter_km, year_days, has_rings) VALUES ('Sun', 7, 'Uranus', 51118, 30589, true);
    INSERT INTO sample.planets (star, position, name, diameter_km, year_days, has_rings) VALUES ('Sun', 8, 'Neptune', 49528, 59800, true);
APPLY BATCH;
BEGIN BATCH
    INSERT INTO sample.moons (planet, name, diameter_km) VALUES ('Earth', 'Moon', 3475);
    INSERT INTO sample.moons (planet, name, diameter_km, discovered) VALUES ('Mars', 'Phobos', 22, 1877);
    INSERT INTO sample.moons (planet, name, diameter_km, discovered) VALUES ('Mars', 'Deimos', 12, 1877);
    INSERT INTO sample.moons (planet, name, diameter_km, discovered) VALUES ('Jupiter', 'Io', 3643, 1610);
    INSERT INTO sample.moons (planet, name, diameter_km, discovered) VALUES ('Jupiter', 'Europa', 3122, 1610);
    INSERT INTO sample.moons (planet, name, diameter_km, discovered) VALUES ('Jupiter', 'Ganymede', 5262, 1610);
    INSERT INTO sample.moons (planet, name, diameter_km, discovered) VALUES ('Jupiter', 'Callisto', 4821, 1610);
    INSERT INTO sample.moons (planet, name, diameter_km, discovered) VALUES ('Saturn', 'Titan', 5150, 1655);
    INSERT INTO sample.moons (planet, name, diameter_km, discovered) VALUES ('Saturn', 'Rhea', 1528, 1672);
    INSERT INTO sample.moons (planet, name, diameter_km, discovered) VALUES ('Saturn', 'Enceladus', 504, 1789);
    INSERT INTO sample.moons (planet, name, diameter_km, discovered) VALUES ('Uranus', 'Titania', 1578, 1787);
    INSERT INTO sample.moons (planet, name, diameter_km, discovered) VALUES ('Uranus', 'Oberon', 1523, 1787);
    INSERT INTO sample.moons (planet, name, diameter_km, discovered) VALUES ('Neptune', 'Triton', 2707, 1846);
APPLY BATCH;
