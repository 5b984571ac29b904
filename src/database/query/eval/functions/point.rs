//! Spatial functions.

use crate::{
    eval::{
        environment::Environment,
        functions::{Function, Kind, math, mismatch},
    },
    model::{
        error::Error,
        value::{Map, Point, Value},
    },
};

/// The Earth's radius in metres, as Neo4j has it.
const EARTH_RADIUS: f64 = 6_378_140.0;

/// Coordinate reference systems: name and SRID.
const SYSTEMS: [(&str, i64); 4] =
    [("wgs-84", 4326), ("wgs-84-3d", 4979), ("cartesian", 7203), ("cartesian-3d", 9157)];

pub(super) const FUNCTIONS: &[Function] = &[
    Function::new("point(map)", "Cartesian from `x`, `y`, `[z]`; WGS 84 from `longitude`, `latitude`, `[height]`; or as `crs` or `srid` says", |a, env| point(&a[0], env)).of(HAS_PROPERTIES).gives(Kind::OTHER),
    Function::new("distance(a, b)", "Euclidean, or great-circle in metres; null across coordinate systems", |a, _| distance(&a[0], &a[1])),
    Function::new("point.distance(a, b)", "Euclidean, or great-circle in metres; null across coordinate systems", |a, _| distance(&a[0], &a[1])),
    Function::new("point.withinBBox(p, lowerLeft, upperRight)", "whether `p` is in the box, which may cross the 180th meridian", |a, _| within(&a[0], &a[1], &a[2])).gives(Kind::BOOLEAN),
];

const HAS_PROPERTIES: Kind = Kind::MAP.or(Kind::NODE).or(Kind::RELATIONSHIP);

fn point(value: &Value, env: &Environment<'_>) -> Result<Value, Error> {
    if !Kind::of_value(value).meets(HAS_PROPERTIES) {
        return Err(mismatch("point", "a map or an entity", value));
    }
    let map = env.properties(value)?;
    let is_geographic = !(map.contains_key("x") && map.contains_key("y"));
    let [x, y] = if is_geographic { ["longitude", "latitude"] } else { ["x", "y"] }.map(|key| map.get(key));
    let z = map.get("z").or_else(|| map.get("height"));
    if [x, y, z, map.get("srid"), map.get("crs")].contains(&Some(&Value::Null)) {
        return Ok(Value::Null);
    }
    let (Some(x), Some(y)) = (x, y) else {
        return Err(invalid("A point needs x and y, or longitude and latitude"));
    };
    let (mut x, y, z) = (coordinate(x)?, coordinate(y)?, z.map(coordinate).transpose()?);
    let srid = system(map, is_geographic, z.is_some())?;
    if matches!(srid, 4326 | 4979) {
        if !(-90.0..=90.0).contains(&y) {
            return Err(invalid("A latitude is between -90 and 90"));
        }
        x = wrap_longitude(x);
    } else if is_geographic {
        return Err(invalid("A Cartesian point has x and y, not longitude and latitude"));
    }
    Ok(Value::Point(Point { srid, x, y, z }))
}

fn coordinate(value: &Value) -> Result<f64, Error> {
    let number = math::float("point", value)?;
    if number.is_finite() { Ok(number) } else { Err(invalid("The coordinates of a point must be finite")) }
}

/// The same meridian, from -180 to 180.
fn wrap_longitude(degrees: f64) -> f64 {
    let degrees = degrees % 360.0;
    if degrees.abs() > 180.0 { degrees - 360.0_f64.copysign(degrees) } else { degrees + 0.0 }
}

fn system(map: &Map, is_geographic: bool, has_height: bool) -> Result<u32, Error> {
    let named = |name: &str| {
        let found = SYSTEMS.iter().find(|system| system.0.eq_ignore_ascii_case(name)).map(|system| system.1);
        found.ok_or_else(|| invalid("The systems are wgs-84, wgs-84-3d, cartesian and cartesian-3d"))
    };
    let srid = match (map.get("srid"), map.get("crs")) {
        (Some(Value::Integer(srid)), Some(Value::String(name))) if named(name)? != *srid => {
            return Err(invalid("The srid and the crs of a point name different systems: remove one"));
        }
        (Some(Value::Integer(srid)), None | Some(Value::String(_))) => *srid,
        (None, Some(Value::String(name))) => named(name)?,
        (None, None) if is_geographic => 4326,
        (None, None) => 7203,
        _ => return Err(invalid("A point's srid is an integer, and its crs a string")),
    };
    match (srid, has_height) {
        (4326, false) => Ok(4326),
        (4326 | 4979, true) => Ok(4979),
        (7203, false) => Ok(7203),
        (7203 | 9157, true) => Ok(9157),
        (4979 | 9157, false) => Err(invalid("This system has three coordinates")),
        _ => Err(invalid("The systems are 4326, 4979, 7203 and 9157")),
    }
}

fn invalid(message: &str) -> Error {
    Error::run(Error::ARGUMENT, "InvalidArgumentValue", message)
}

/// In metres on the Earth, else in the units of the coordinates. Null between different systems.
fn distance(a: &Value, b: &Value) -> Result<Value, Error> {
    let (Value::Point(a), Value::Point(b)) = (a, b) else { return Ok(Value::Null) };
    if a.srid != b.srid {
        return Ok(Value::Null);
    }
    let rise = a.z.zip(b.z).map_or(0.0, |(a, b)| b - a);
    if !matches!(a.srid, 4326 | 4979) {
        return Ok(Value::Float((b.x - a.x).hypot(b.y - a.y).hypot(rise)));
    }
    let (from, to) = (a.y.to_radians(), b.y.to_radians());
    let (north, east) = (to - from, (b.x - a.x).to_radians());
    let h = (north / 2.0).sin().powi(2) + from.cos() * to.cos() * (east / 2.0).sin().powi(2);
    let height = a.z.zip(b.z).map_or(0.0, |(a, b)| f64::midpoint(a, b));
    let along = 2.0 * (EARTH_RADIUS + height) * h.sqrt().min(1.0).asin();
    Ok(Value::Float(along.hypot(rise)))
}

fn within(point: &Value, low: &Value, high: &Value) -> Result<Value, Error> {
    let (Value::Point(point), Value::Point(low), Value::Point(high)) = (point, low, high) else {
        return Ok(Value::Null);
    };
    if point.srid != low.srid || point.srid != high.srid {
        return Ok(Value::Null);
    }
    let is_between = |value: f64, low: f64, high: f64| low <= value && value <= high;
    // A box on the Earth may lie across the date line.
    let is_across = matches!(point.srid, 4326 | 4979) && low.x > high.x;
    let x =
        if is_across { point.x >= low.x || point.x <= high.x } else { is_between(point.x, low.x, high.x) };
    let z = match (point.z, low.z, high.z) {
        (Some(value), Some(low), Some(high)) => is_between(value, low, high),
        _ => true,
    };
    Ok(Value::Boolean(x && is_between(point.y, low.y, high.y) && z))
}
